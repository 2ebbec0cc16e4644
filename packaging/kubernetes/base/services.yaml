# Gives each voter a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: tidings-seeds
  labels:
    app.kubernetes.io/name: tidings
spec:
  clusterIP: None
  # A voter becomes ready only after it has found the others by these names.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tidings
    app.kubernetes.io/component: voter
  ports:
    - {name: gossip-tcp, port: 7946, protocol: TCP, targetPort: gossip-tcp}
    - {name: gossip-udp, port: 7946, protocol: UDP, targetPort: gossip-udp}
---
# Leads each workload to the agent of its own Node, which keeps its services and sessions.
apiVersion: v1
kind: Service
metadata:
  name: tidings
  labels:
    app.kubernetes.io/name: tidings
spec:
  internalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: tidings
    app.kubernetes.io/component: agent
  ports:
    - {name: http, port: 8500, protocol: TCP, targetPort: http}
    - {name: dns-tcp, port: 53, protocol: TCP, targetPort: dns-tcp}
    - {name: dns-udp, port: 53, protocol: UDP, targetPort: dns-udp}
