apiVersion: v1
kind: Namespace
metadata:
  name: tidings
  labels:
    pod-security.kubernetes.io/enforce: restricted
    # `enforce` refuses only pods. This reports a bad template when it is applied.
    pod-security.kubernetes.io/warn: restricted
