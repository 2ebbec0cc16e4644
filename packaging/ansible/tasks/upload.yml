- name: Upload the package
  ansible.builtin.copy:
    src: "{{ tidings_package }}"
    dest: /var/cache/tidings.deb
    mode: "0644"
  diff: false
