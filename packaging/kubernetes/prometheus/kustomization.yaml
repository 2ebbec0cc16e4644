# For the Prometheus Operator. Apply it beside the base; see docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - monitor.yaml
