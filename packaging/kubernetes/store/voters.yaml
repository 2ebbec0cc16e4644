# The store uses the volume that a voter has, because the claims of a StatefulSet cannot change.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidings-voter
spec:
  template:
    spec:
      containers:
        - name: agent
          env:
            - {name: TIDINGS_STORE, value: "true"}
            - {name: TIDINGS_REDIS, value: "[::]:6379"}
            # Cluster clients would use the pods' addresses, which change and are in no certificate.
            - {name: TIDINGS_REDIS_MODE, value: standalone}
          ports:
            - {name: redis, containerPort: 6379, protocol: TCP}
          resources:
            requests: {memory: 512Mi}
