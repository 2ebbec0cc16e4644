# Replaces secrets: -e what=keyring,dns-token -e id=spring. It stops after the first step, so that
# clients can get the new secrets, unless -e clients_ready=true. -e skip=b,c leaves out those hosts.
- name: Rotate
  hosts: "{{ (['tidings'] + (skip | default('') | split(',') | select | list)) | join(':!') }}"
  gather_facts: false
  become: true
  vars:
    # A rotation has at most three steps, and one more call completes it.
    steps: "{{ [1, 2, 3, 4] if clients_ready | default(false) | bool else [1] }}"
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that: what is defined and id is defined and not ansible_check_mode
        fail_msg: expected -e what=SECRETS and -e id=LABEL, and no --check
        quiet: true
      run_once: true

    - name: Take the steps
      ansible.builtin.include_tasks: tasks/step.yml
      loop: "{{ steps }}"
      loop_control:
        loop_var: step

    - name: Say what is left to do
      ansible.builtin.debug:
        msg: >-
          {{ "The rotation has ended. Read any warnings above, and back up the folder."
          if rotated.report.complete else
          "Give the new secrets to the clients. Then repeat this with -e clients_ready=true." }}
      run_once: true
