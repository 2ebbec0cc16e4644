# can-stop protects only quorums, so it would let a bad change reach all other hosts.
- name: Wait until the agent is back in the cluster
  ansible.builtin.uri:
    url: "{{ tidings_ready_url | default('http://127.0.0.1:8500/readyz') }}"
    use_proxy: false
  register: ready
  until: ready.status == 200
  retries: 60
  delay: 5
  when: not ansible_check_mode
