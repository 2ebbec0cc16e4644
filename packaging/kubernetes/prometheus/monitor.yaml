apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: tidings
  labels:
    app.kubernetes.io/name: tidings
spec:
  # The alert rules expect all agents in one job with `tidings` in its name.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: tidings
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      # This token opens nothing else.
      authorization:
        credentials: {name: tidings, key: metrics-token}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
