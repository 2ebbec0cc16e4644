# For the Prometheus Operator. Apply it beside the base; see docs/guides/kubernetes.md.
#
# Without the operator, let Prometheus list and watch the pods, and give it secret/metrics-token.
# With the secure overlay, scrape the port `https`, and expect the name tidings.tidings.
#
#   - job_name: tidings
#     authorization: {credentials_file: /etc/prometheus/tidings.token}
#     kubernetes_sd_configs:
#       - {role: pod, namespaces: {names: [tidings]}}
#     relabel_configs:
#       - source_labels:
#           - __meta_kubernetes_pod_label_app_kubernetes_io_name
#           - __meta_kubernetes_pod_container_port_name
#         regex: tidings;http
#         action: keep
#       - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - monitor.yaml
