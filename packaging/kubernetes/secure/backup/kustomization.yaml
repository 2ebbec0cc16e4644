# The backup for the secure overlay: it uses HTTPS, and includes the ACLs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../backup
patches:
  - path: cronjob.yaml
  - target: {kind: Service, name: tidings-voters}
    patch: |-
      - op: replace
        path: /spec/ports
        value: [{name: https, port: 8501, protocol: TCP, targetPort: https}]
