# Makes the voters members of the store, and opens their Redis port. See docs/guides/kubernetes.md.
# To add it to a running installation, apply it like an upgrade, and run `ring commit`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
patches:
  - path: voters.yaml
