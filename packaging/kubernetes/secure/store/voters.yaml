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
            - {name: TIDINGS_REDIS, value: "off"}
            - {name: TIDINGS_REDIS_TLS, value: "[::]:6380"}
            - {name: TIDINGS_REDIS_USERS, value: /secret/redis-users}
          ports:
            - {containerPort: 6379, protocol: TCP, $patch: delete}
            - {name: redis-tls, containerPort: 6380, protocol: TCP}
