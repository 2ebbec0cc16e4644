- name: Wait until the host may stop
  tidings_command:
    argv: [can-stop, "{{ inventory_hostname }}", --wait, --timeout, "{{ tidings_wait | default('10m') }}"]
  tags: can-stop
