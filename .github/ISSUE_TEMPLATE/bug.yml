name: Bug report
description: Tidings does something other than its manual says.
body:
  - type: markdown
    attributes:
      value: >
        If this is a vulnerability, read SECURITY.md first, and do not describe it here.
        Remove tokens, keys and passwords from everything that you paste.
  - type: textarea
    id: happened
    attributes:
      label: What happened?
      description: Say what you did, what you expected, and what happened instead. Name the client, if there is one.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `tidings --version`, or the version of the crate. During an upgrade, give both versions.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Status
      description: The output of `tidings status --all` at an agent that has the problem. Leave it out if you use only the library.
      render: text
  - type: textarea
    id: log
    attributes:
      label: Log and settings
      description: The agent's log from around that time, and the output of `tidings config show --config FILE`.
      render: text
  - type: input
    id: cluster
    attributes:
      label: Cluster
      description: How many members it has, and where they run, such as "5 on Debian 12 for aarch64, in two zones".
