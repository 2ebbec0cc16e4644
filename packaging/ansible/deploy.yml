# Makes the hosts match setup.toml. With -e tidings_package=FILE, new hosts also get the package.
#
# These options work here, and the variables in all plays:
#   --check -v                  shows which hosts differ from their folders
#   --limit a,b                 add --skip-tags finish if the others keep their old secrets for now
#   --skip-tags restart,finish  puts off the restarts
#   --skip-tags can-stop        accepts an outage, as with fewer than three voters
#   SETUP_FOLDER=east           in the environment: another folder than `cluster`
#
# Put variables into group_vars/tidings.yml or host_vars/NAME.yml:
#   ansible_host       where SSH connects (the host's `address`)
#   tidings_package    the package on your machine; set it for each host if processors differ
#   tidings_force      whether `setup install` gets --force (false)
#   tidings_wait       how long to wait for `can-stop` (10m)
#   tidings_ready_url  what a host polls after a restart (http://127.0.0.1:8500/readyz)
- name: Deploy the files
  hosts: tidings
  gather_facts: false
  become: true
  tasks:
    - name: Derive the files from setup.toml
      tidings_command:
        argv: [setup, apply, "{{ tidings_folder }}", --json]
      run_once: true
      register: applied

    # Otherwise running hosts would move to a new issuer under the old policy, and lack a new service.
    # A failure must not stop the files that may repair the cluster. The last task reports it.
    - name: Update the policies of the groups
      tidings_command:
        argv: [setup, finish, "{{ tidings_folder }}", --json, --timeout, 0s]
      run_once: true
      when: applied.report.founded and applied.report.groups | length > 0
      ignore_errors: true

    - name: Look for the package
      ansible.builtin.raw: dpkg-query --show --showformat '${db:Status-Status}' tidings | grep -x installed
      when: tidings_package is defined
      register: package
      check_mode: false
      changed_when: false
      failed_when: package.rc not in [0, 1]

    - name: Install the package where it is missing
      when: tidings_package is defined and package.rc == 1
      block:
        - ansible.builtin.import_tasks: tasks/upload.yml
        - ansible.builtin.import_tasks: tasks/install.yml

    - name: Install the files, and reload or start the agent
      tidings_files:
        force: "{{ tidings_force | default(false) | bool }}"
      register: deployed

    # Otherwise each repeated play would pass a host that its restart has broken, and break the next.
    - ansible.builtin.import_tasks: tasks/ready.yml
      when:
        - deployed.needs_restart | length == 0
        - ansible_play_hosts | map('extract', hostvars, ['deployed', 'needs_restart']) | select | list | length > 0
      tags: restart

    - name: Note the hosts that have failed
      ansible.builtin.set_fact:
        tidings_failed: "{{ ansible_play_hosts_all | difference(ansible_play_hosts) }}"
      tags: restart

- name: Restart one host at a time, where a setting needs it
  hosts: tidings
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  tags: restart
  tasks:
    - when: deployed.needs_restart | length > 0
      block:
        - name: Restart no host after a failure
          ansible.builtin.fail:
            msg: "first repair {{ tidings_failed | sort | join(', ') }}, or leave that out with --limit"
          when: tidings_failed | length > 0

        - ansible.builtin.import_tasks: tasks/can-stop.yml

        - name: Restart the agent
          ansible.builtin.raw: systemctl restart tidings

        - ansible.builtin.import_tasks: tasks/ready.yml

- name: Finish
  hosts: tidings
  gather_facts: false
  tags: finish
  tasks:
    - name: Found the cluster, admit its groups, and wait until it works
      tidings_command:
        argv: [setup, finish, "{{ tidings_folder }}", --json]
      run_once: true
