apiVersion: v1
kind: ServiceAccount
metadata:
  name: tidings-reporter
  labels:
    app.kubernetes.io/name: tidings
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidings-reporter
  labels:
    app.kubernetes.io/name: tidings
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tidings-reporter
  labels:
    app.kubernetes.io/name: tidings
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tidings-reporter}
subjects:
  - {kind: ServiceAccount, name: tidings-reporter, namespace: tidings}
