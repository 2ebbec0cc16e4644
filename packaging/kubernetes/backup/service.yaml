# Leads to a ready voter, so that a backup works while any one of them is down.
apiVersion: v1
kind: Service
metadata:
  name: tidings-voters
  labels:
    app.kubernetes.io/name: tidings
spec:
  # Each step of a restore relies on the one before, which another voter may not have seen yet.
  sessionAffinity: ClientIP
  selector:
    app.kubernetes.io/name: tidings
    app.kubernetes.io/component: voter
  ports:
    - {name: http, port: 8500, protocol: TCP, targetPort: http}
