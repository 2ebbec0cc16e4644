- name: Check the hosts, and take step {{ step }}
  tidings_command:
    argv: >-
      {{ ["setup", "rotate", tidings_folder, "--json", "--id", id, "--step", step]
      + what | split(",")
      + ["--skip"] | product(skip | default("") | split(",") | select) | flatten }}
  run_once: true
  register: rotated
  # 1 is an obstacle, such as an enrolled host that has not followed yet.
  until: rotated.rc != 1
  retries: 2
  delay: 5

# An interrupted run may have written this step without deploying it.
- name: Deploy step {{ step }}
  tidings_files:
    force: "{{ tidings_force | default(false) | bool }}"
  when: not rotated.report.complete and rotated.report.rotation.step == step
