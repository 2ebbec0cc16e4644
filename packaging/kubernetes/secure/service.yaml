- {op: test, path: /spec/ports/0/name, value: http}
- op: replace
  path: /spec/ports/0
  value: {name: https, port: 8501, protocol: TCP, targetPort: https}
