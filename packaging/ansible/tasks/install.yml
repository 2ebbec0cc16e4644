# Without --force-confold, dpkg would ask whether to replace agent.toml.
- name: Install the package
  ansible.builtin.raw: >-
    env DEBIAN_FRONTEND=noninteractive apt-get install --yes --allow-downgrades
    -o Dpkg::Options::=--force-confold -o DPkg::Lock::Timeout=120 /var/cache/tidings.deb
