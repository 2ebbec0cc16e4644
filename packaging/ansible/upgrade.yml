# Installs -e tidings_package=FILE on one host after the other, and stops at the first failure.
- name: Upgrade one host at a time
  hosts: tidings
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars:
    runs_installed_program: >-
      [ "$(readlink "/proc/$(systemctl show --property MainPID --value tidings)/exe")"
      = "$(readlink -f /usr/bin/tidings)" ]
  tasks:
    - ansible.builtin.import_tasks: tasks/upload.yml

    - name: Compare the package with the running agent
      ansible.builtin.raw: |
        wanted=$(dpkg-deb --field /var/cache/tidings.deb Version) || exit 2
        present=$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' tidings) || exit 2
        [ "$present" = "installed $wanted" ] && {{ runs_installed_program }}
      register: compared
      changed_when: false
      failed_when: compared is not skipped and compared.rc not in [0, 1]

    - when: compared is not skipped and compared.rc == 1
      block:
        - ansible.builtin.import_tasks: tasks/can-stop.yml
        - ansible.builtin.import_tasks: tasks/install.yml

        # policy-rc.d may forbid the package to do it.
        - name: Restart the agent, unless the package has done so
          ansible.builtin.raw: "{{ runs_installed_program }} || systemctl restart tidings"

    # Also without a change, or a repeated run would pass the host at which the last one stopped.
    - ansible.builtin.import_tasks: tasks/ready.yml
