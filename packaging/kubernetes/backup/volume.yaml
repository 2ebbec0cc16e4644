apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: tidings-backups
  labels:
    # With the name `tidings`, deleting the voters' claims by their label would delete this too.
    app.kubernetes.io/name: tidings-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # For the seven backups that are kept and the next one, each as large as a voter's volume.
    requests: {storage: 16Gi}
