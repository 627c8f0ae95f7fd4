# Restores a backup to the volume of the first pod of kubernetes.yaml, after all nodes were lost. Name your image below. The
# secrets, the config map and the StatefulSet must exist. The second command deletes all records that the cluster still has.
#
#   kubectl scale statefulset netabase --replicas=0
#   kubectl delete pvc --selector app=netabase
#   kubectl apply -f kubernetes-restore.yaml
#   kubectl wait pod/netabase-restore --for=condition=Ready --timeout=5m
#   kubectl exec -i netabase-restore -- sh -c \
#       'netabase restore "$NODE_BACKUPS" /var/lib/netabase/data --key /etc/netabase/node.key --backup-identity-file /dev/stdin' < backup.key
#   kubectl delete pod netabase-restore    # only the pod: the claim has the records
#   kubectl scale statefulset netabase --replicas=3
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-netabase-0
  labels: { app: netabase }
spec:
  accessModes: [ReadWriteOnce]
  # The volume also holds a copy of the backup until the restore ends.
  resources: { requests: { storage: 10Gi } }
---
apiVersion: v1
kind: Pod
metadata:
  name: netabase-restore
spec:
  terminationGracePeriodSeconds: 1
  securityContext: { runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001 }
  containers:
    - name: restore
      image: registry.example/netabase-service:1
      command: [sleep, infinity]
      envFrom:
        - secretRef: { name: netabase-backups }
      volumeMounts:
        - { name: data, mountPath: /var/lib/netabase }
        - { name: keys, mountPath: /etc/netabase/node.key, subPath: netabase-0.key, readOnly: true }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-netabase-0 }
    - name: keys
      secret: { secretName: netabase-keys, defaultMode: 0400 }
