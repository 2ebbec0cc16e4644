# RBAC cannot name a field. `patch` on nodes/status would also allow changes to labels and to the
# condition Ready, after which Kubernetes itself taints and evicts. This needs Kubernetes 1.30.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: tidings-reporter
  labels:
    app.kubernetes.io/name: tidings
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes/status]}
  matchConditions:
    # In any namespace, so that the policy still applies if an overlay changes that.
    - name: is-the-reporter
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:tidings-reporter$')
  variables:
    - name: both
      expression: "[dyn(object), dyn(oldObject)]"
  validations:
    - message: the reporter may change only the condition TidingsAgentFailed
      reason: Forbidden
      expression: >-
        variables.both.all(a, variables.both.all(b,
          a.metadata.all(key, key in ['managedFields', 'resourceVersion'] ||
            key in b.metadata && a.metadata[key] == b.metadata[key]) &&
          a.status.all(key, key == 'conditions' ||
            key in b.status && a.status[key] == b.status[key]) &&
          a.status.?conditions.orValue([]).all(it, it.type == 'TidingsAgentFailed' ||
            it in b.status.?conditions.orValue([]))))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: tidings-reporter
  labels:
    app.kubernetes.io/name: tidings
spec:
  policyName: tidings-reporter
  validationActions: [Deny]
