# Three nodes of the example `service` (examples/src/service.rs). Build an image that runs it and contains the command line
# `netabase`, and name it below. Then:
#
#   founders=$(netabase keys keys \
#       netabase-0=/dns4/netabase-0.netabase/tcp/4001 \
#       netabase-1=/dns4/netabase-1.netabase/tcp/4001 \
#       netabase-2=/dns4/netabase-2.netabase/tcp/4001)
#   kubectl create secret generic netabase-keys --from-file=keys
#   kubectl create configmap netabase --from-literal=founders="$founders"
#   kubectl apply -f kubernetes.yaml
#   kubectl exec netabase-0 -- netabase status
#
# README.md says how to add nodes, and to write and restore backups.
apiVersion: v1
kind: Service
metadata:
  name: netabase
spec:
  clusterIP: None
  # The nodes have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: netabase }
  ports:
    - { name: peers, port: 4001 }
---
# A drain evicts a pod only while all others are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: netabase
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: netabase }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: netabase
spec:
  serviceName: netabase
  replicas: 3
  # The founders wait for each other, so none of them is ready before all run.
  podManagementPolicy: Parallel
  # DNS keeps the old address of a restarted pod for 30 s. A faster rollout would leave clients without any valid address.
  minReadySeconds: 35
  selector:
    matchLabels: { app: netabase }
  template:
    metadata:
      labels: { app: netabase }
    spec:
      # A node hands over its leadership, writes what is in memory, and uploads its last writes.
      terminationGracePeriodSeconds: 60
      # Each pod needs its own machine, so that the loss of one leaves a majority. Remove this for a trial on a single machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: netabase }
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Lets this user write to the data volume, and read its key.
        fsGroup: 10001
      containers:
        - name: netabase
          image: registry.example/netabase-service:1
          ports:
            - { name: peers, containerPort: 4001 }
            - { name: health, containerPort: 8080 }
          # Without this secret, the nodes write no backups.
          envFrom:
            - secretRef: { name: netabase-backups, optional: true }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NODE_FOUNDERS
              valueFrom: { configMapKeyRef: { name: netabase, key: founders } }
            - { name: NODE_KEY, value: /etc/netabase/node.key }
            - { name: NODE_DATA, value: /var/lib/netabase/data }
            - { name: NODE_LISTEN, value: /ip4/0.0.0.0/tcp/4001 }
            - { name: NODE_HEALTH, value: "0.0.0.0:8080" }
            # The node writes this file, and the command line reads it.
            - { name: NODE_ADMIN_INVITE, value: /run/netabase/admin.invite }
            - { name: NETABASE_INVITE, value: /run/netabase/admin.invite }
          volumeMounts:
            - { name: run, mountPath: /run/netabase }
            - { name: data, mountPath: /var/lib/netabase }
            # Each pod gets only its own key.
            - { name: keys, mountPath: /etc/netabase/node.key, subPathExpr: $(POD_NAME).key, readOnly: true }
          # The program serves the probes when `start()` has returned. Allow enough time to copy all records to a new node.
          startupProbe:
            httpGet: { path: /livez, port: health }
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 5
            # The answer takes a few round trips between the nodes.
            timeoutSeconds: 4
          # A node without a majority is alive: a restart does not help it.
          livenessProbe:
            httpGet: { path: /livez, port: health }
            periodSeconds: 10
      volumes:
        - name: run
          emptyDir: { medium: Memory }
        - name: keys
          # With the default mode, 0644, everyone can read the key, and the node refuses it.
          secret: { secretName: netabase-keys, defaultMode: 0400 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
