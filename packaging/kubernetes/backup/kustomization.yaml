# A daily backup to a volume of its own. See docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - cronjob.yaml
  - service.yaml
  - volume.yaml
