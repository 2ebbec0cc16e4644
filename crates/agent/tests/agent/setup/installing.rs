//! `setup install` on a host with its own `/etc`. `tests/machine/systemd.py` has the real unit.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

use super::Desk;
use crate::network::in_a_network;
use crate::support::{eventually, one_line_failure};

/// One voter from the folder `x`, in mount and process namespaces that end with this value.
struct Host {
    desk: Desk,
    holder: Child,
}

const PREPARATION: &str = r#"set -e
mkdir layers && mount -t tmpfs -o size=32m tmpfs layers && mkdir layers/upper layers/work
mount -t overlay -o lowerdir=/etc,upperdir=layers/upper,workdir=layers/work overlay /etc
for folder in /run /srv /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $folder; done
rm -rf /etc/tidings /etc/.tidings-install && mkdir /etc/tidings /run/bin
getent group tidings > /dev/null || echo tidings:x:61234: >> /etc/group
getent passwd tidings > /dev/null || echo tidings:x:61234:61234::/:/bin/false >> /etc/passwd
touch /run/bin/tidings /run/drop-ins /run/after-stop && mount --bind "$1" /run/bin/tidings
printf %s "$2" > /run/bin/systemctl && chmod +x /run/bin/systemctl
echo ready && read end"#;

const SYSTEMCTL: &str = r#"#!/bin/sh
runs() { [ -e /run/pid ] && [ -e "/proc/$(cat /run/pid)/exe" ]; }
case "$*" in
show*MainPID*) runs && exec cat /run/pid || exec echo 0 ;;
show*) exec cat /run/drop-ins ;;
daemon-reload)
    paths=$(sed -n 's/^ReadWritePaths=//p' /etc/systemd/system/tidings.service.d/*.conf)
    exec echo ReadWritePaths=$paths > /run/drop-ins ;;
esac
runs && kill "$(cat /run/pid)"
for turn in $(seq 600); do runs && sleep 0.05; done
[ "$1" = stop ] && exec sh /run/after-stop
install -d -o tidings /run/tidings /var/lib/tidings /var/log/tidings
touch /var/log/agent && chown tidings /var/log/agent
TIDINGS_RELOAD_SOCKET=/run/tidings/reload setpriv --reuid tidings --regid tidings --init-groups \
    tidings agent --config /etc/tidings/agent.toml >> /var/log/agent 2>&1 &
echo $! > /run/pid
for turn in $(seq 600); do
    tidings --http-addr 127.0.0.1:8500 members 2>&1 | grep -qi 'token\|denied\|name' && exit
    runs && sleep 0.05 || exit 1
done
"#;

const DATA_DIR: &str = "/var/lib/tidings/cluster-production";

impl Host {
    fn new() -> Host {
        let desk = Desk(tempfile::tempdir().unwrap());
        desk.run("setup init x a=127.0.0.1");

        let mut holder = Command::new("unshare")
            .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .args(["sh", "-c", PREPARATION, "sh", env!("CARGO_BIN_EXE_tidings"), SYSTEMCTL])
            .current_dir(&desk.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();

        let line = BufReader::new(holder.stdout.take().unwrap()).lines().next();
        assert_eq!(line.unwrap().unwrap(), "ready");
        Host { desk, holder }
    }

    /// With the ACL policy `shop`.
    fn founded() -> Host {
        let host = Host::new();
        host.run("tidings setup install x/hosts/a && tidings setup finish x");
        host.run(r#"echo 'key "k" { policy = "read" }' > rules"#);
        host.run(". x/env; tidings acl policy create shop --rules - < rules");
        host
    }

    fn attempt(&self, script: &str) -> Output {
        let namespaces = format!("/proc/{}/ns", self.holder.id());
        Command::new("nsenter")
            .arg(format!("--mount={namespaces}/mnt"))
            .arg(format!("--pid={namespaces}/pid_for_children"))
            .args(["sh", "-c", &format!("cd \"$0\" && set -e && {script}")])
            .arg(self.desk.0.path())
            .env_clear()
            .env("PATH", "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .output()
            .unwrap()
    }

    fn run(&self, script: &str) -> String {
        let output = self.attempt(script);
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the error, after which the files and the agent are as before.
    fn refuses(&self, arguments: &str, words: &str) -> String {
        let state = || {
            self.run(
                "find /etc/tidings -type f | sort | xargs -r sha256sum; systemctl show MainPID",
            )
        };
        let before = state();

        let output = self.attempt(&format!("tidings setup install {arguments}"));
        let error = one_line_failure(&output, 1);
        assert!(error.contains(words), "{arguments}: {error}");
        assert_eq!(state(), before, "{arguments}");
        error
    }

    fn protects_acls_from(&self, folder: &str) {
        for flag in ["", "--force"] {
            let error =
                self.refuses(&format!("{folder}/hosts/a {flag}"), "would invalidate the ACLs");
            let (with_data, _) = error.split_once("move that directory aside").unwrap();
            assert!(
                with_data.contains("#if-the-folder-is-lost") && !with_data.contains("force"),
                "{error}"
            );
        }
    }

    fn assert_has_acls(&self) {
        eventually("the operator's token and the policy work", || {
            self.attempt(". x/env; tidings acl policy read shop").status.success().then_some(())
        });
    }

    /// Takes the step as soon as nothing is in its way, and installs it.
    fn rotate(&self, words: &str) {
        let step = format!("tidings setup rotate x {words}");
        eventually(&step, || self.attempt(&step).status.success().then_some(()));
        self.run("tidings setup install x/hosts/a");
    }

    fn choose(&self, setting: &str) {
        let text = self.desk.read("x/setup.toml");
        let general = text.split("\n[settings]\n").next().unwrap();
        fs::write(self.desk.path("x/setup.toml"), format!("{general}\n[settings]\n{setting}\n"))
            .unwrap();
        self.desk.run("setup apply x");
    }

    /// Runs the commands that an error advises.
    fn follow(&self, error: &str) {
        error.split('`').skip(1).step_by(2).for_each(|command| drop(self.run(command)));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

#[test]
fn no_flag_brings_back_a_copy_from_before_a_rotation_of_the_authority() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("cp -a x old");
        host.rotate("authority");
        host.rotate("");
        host.protects_acls_from("old");

        host.rotate("");
        host.protects_acls_from("old");
        host.run("systemctl stop tidings");
        host.protects_acls_from("old");

        // Now only the data directory knows its authority.
        host.run("rm -r /etc/tidings && mkdir /etc/tidings");
        host.protects_acls_from("old");
        host.run("tidings setup install x/hosts/a");
        host.assert_has_acls();

        // The detour by another directory makes the old copy the current one.
        host.run(&format!("cp -a old aside; sed -i 's|{DATA_DIR}|&-2|' aside/hosts/a/agent.toml"));
        host.run("tidings setup install aside/hosts/a --force");
        host.protects_acls_from("old");
    });
}

#[test]
fn a_forced_copy_of_any_step_of_two_rotations_never_brings_an_older_authority_back() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("cp -a x step0");
        // The certificates change at the second step of each rotation.
        let authority_at = |step: usize| (step + 1) / 3;

        for step in 1..=6 {
            host.rotate(if step % 3 == 1 { "authority" } else { "" });
            host.run(&format!("cp -a x step{step}"));

            for earlier in 0..step {
                if authority_at(earlier) < authority_at(step) {
                    host.protects_acls_from(&format!("step{earlier}"));
                    continue;
                }
                host.run(&format!("tidings setup install step{earlier}/hosts/a --force"));
                host.assert_has_acls();
                host.run("systemctl stop tidings; tidings setup install x/hosts/a");
                host.assert_has_acls();
            }
            if step == 3 {
                host.rotate("");
            }
        }

        // The files of step 4 trust the authority of the data, but have an older certificate.
        host.run("systemctl stop tidings; rm -r /etc/tidings && mkdir /etc/tidings");
        host.protects_acls_from("step4");
        host.run("tidings setup install step5/hosts/a");
        host.assert_has_acls();
    });
}

#[test]
fn of_two_rival_rotations_the_one_that_has_issued_certificates_can_be_forced() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("cp -a x rival; tidings setup rotate rival authority");
        host.rotate("authority");
        host.run("cp -a x first; tidings setup rotate x --force");

        host.run("tidings setup install rival/hosts/a --force");
        host.run("tidings setup install x/hosts/a --force");
        host.protects_acls_from("rival");
        host.protects_acls_from("first");

        host.rotate("");
        host.run("systemctl restart tidings");
        host.assert_has_acls();
    });
}

#[test]
fn the_latest_step_does_not_excuse_settings_that_ignore_the_acls() {
    in_a_network(|| {
        let host = Host::founded();
        for (copy, edit) in [
            ("unsigned", "/^signatures =/d; /^certificate =/d; /^authorities =/d; /^acl_recheck/d"),
            ("renamed", "s/^cluster = .*/cluster = \"other\"/"),
        ] {
            host.run(&format!("cp -a x {copy}; sed -i '{edit}' {copy}/hosts/a/agent.toml"));
            for flag in ["", "--force"] {
                host.refuses(&format!("{copy}/hosts/a {flag}"), "`signatures` or `cluster`, undo");
            }
        }
    });
}

#[test]
fn another_cluster_gets_a_host_only_after_its_data_is_moved_aside() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("tidings setup init y a=127.0.0.1");
        host.protects_acls_from("y");
        host.refuses("y/hosts/a", "aside, and only then run `DEPLOY_FLAGS=--force deploy`");
        host.assert_has_acls();

        host.run(&format!("systemctl stop tidings; mv {DATA_DIR} /var/lib/tidings/former"));
        host.refuses("y/hosts/a", "--force takes them");
        host.run("tidings setup install y/hosts/a --force && tidings setup finish y");
    });
}

#[test]
fn a_rival_copy_can_be_forced_unless_it_revokes_all_signers_or_turns_signatures_off() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("for copy in rival revoking unsigned; do cp -a x $copy; done");
        host.rotate("authority");

        host.run(
            "cd revoking/authority; tidings authority revoke a; cp authorities.txt ../hosts/a; \
             tidings authority issue a --role voter --role store --role administrator --out new; \
             mv new ../hosts/a/node.cert",
        );
        host.protects_acls_from("revoking");
        host.run("sed -i 's/^signatures = .*/signatures = \"off\"/' unsigned/hosts/a/agent.toml");
        host.run("sed -i /^acl_recheck/d unsigned/hosts/a/agent.toml");
        host.protects_acls_from("unsigned");

        host.run("tidings setup rotate rival authority --force");
        host.refuses("rival/hosts/a", "--force takes them");
        host.run("tidings setup install rival/hosts/a --force; systemctl restart tidings");
        host.assert_has_acls();
    });
}

#[test]
fn a_host_that_has_missed_its_new_certificate_catches_up_but_is_not_told_to_force_it() {
    in_a_network(|| {
        let host = Host::founded();
        host.rotate("authority");
        host.run("systemctl stop tidings");
        host.run("tidings setup rotate x --force; tidings setup rotate x --force");
        host.run("systemctl start tidings");

        let error = host.refuses("x/hosts/a", "has missed its certificate");
        assert!(!error.contains("force"), "{error}");
        host.run("systemctl stop tidings; tidings setup install x/hosts/a");
    });
}

#[test]
fn a_path_is_taken_once_the_printed_commands_have_allowed_it() {
    in_a_network(|| {
        let host = Host::new();
        host.run("install -d -o tidings /srv/data /srv/data-logs; ln -s /srv/data /var/lib/link");

        for (setting, words) in [
            ("data_dir = '/var/lib/link'", "'ReadWritePaths=/srv/data'"),
            ("audit_log = '/srv/data-logs/audit.log'", "'ReadWritePaths=/srv/data-logs'"),
            ("data_dir = '/srv/new disk/a'", "'ReadWritePaths=\"/srv/new disk/a\"'"),
            ("data_dir = '/var/lib/tidings/../other'", "'ReadWritePaths=/var/lib/other'"),
            ("audit_log = '/var/log/tidings/sub/audit.log'", "a folder is missing"),
        ] {
            host.choose(setting);
            host.follow(&host.refuses("x/hosts/a", words));
            host.run("tidings setup install x/hosts/a --dry-run");
        }

        host.run("mkdir /srv/data/of-root");
        for (setting, words) in [
            ("data_dir = '/srv/data/of-root'", "the user tidings may not change"),
            ("data_dir = '/tmp/data'", "choose a lasting folder"),
        ] {
            host.choose(setting);
            host.refuses("x/hosts/a", words);
        }

        host.choose("data_dir = '/srv/data/new/a'\naudit_log = '/dev/stdout'");
        host.run("tidings setup install x/hosts/a");
    });
}

#[test]
fn a_full_disk_leaves_the_agent_running_or_says_that_it_is_stopped() {
    in_a_network(|| {
        let host = Host::founded();
        host.run("tidings setup init y a=127.0.0.1 --cluster other");
        let fail_after_stop = |fault: &str| {
            host.run(&format!("rm -f /etc/ballast; echo '{fault}' > /run/after-stop"));
            one_line_failure(&host.attempt("tidings setup install y/hosts/a --force"), 1)
        };

        let fill = "cat /dev/zero > /etc/ballast 2> /dev/null; true";
        let error = fail_after_stop(fill);
        assert!(error.contains("No space") && error.contains("was restarted"), "{error}");
        host.assert_has_acls();

        let error = fail_after_stop(&format!("chmod 0 {DATA_DIR}; {fill}"));
        assert!(error.contains("No space") && error.ends_with("the agent is stopped"), "{error}");
    });
}

#[test]
fn a_service_file_of_an_image_is_checked() {
    let group = "[[groups]]\nname = 'app'\nsettings = { services = '/etc/tidings/services' }";
    let desk = Desk::with_cluster();
    fs::write(desk.path("x/setup.toml"), desk.read("x/setup.toml") + group).unwrap();
    desk.run("setup apply x");

    let file = desk.path("x/groups/app/services/app.json");
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(&file, r#"{"service": {"name": "app", "port": 80"#).unwrap();
    desk.refuses("setup apply x", 1, "groups/app/services/app.json");

    fs::write(&file, r#"{"service": {"name": "app", "port": 80}}"#).unwrap();
    desk.run("setup apply x");
}
