# Leads to any ready voter. Each of them serves all keys.
apiVersion: v1
kind: Service
metadata:
  name: tidings-store
  labels:
    app.kubernetes.io/name: tidings
spec:
  selector:
    app.kubernetes.io/name: tidings
    app.kubernetes.io/component: voter
  ports:
    - {name: redis, port: 6379, protocol: TCP, targetPort: redis}
