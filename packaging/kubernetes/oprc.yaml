---
# Source: oprc/templates/network-policy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: oprc
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: mesh
spec:
  podSelector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - host
      - gateway
    matchLabels:
      app.kubernetes.io/instance: oprc
      app.kubernetes.io/name: oprc
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7447, protocol: UDP }] # the mesh
      from:
        - podSelector:
            matchExpressions:
            - key: app.kubernetes.io/component
              operator: In
              values:
              - host
              - gateway
            matchLabels:
              app.kubernetes.io/instance: oprc
              app.kubernetes.io/name: oprc
    - ports: [{ port: 8080 }, { port: 8081 }] # the API of gateways; health and metrics of hosts
---
# Source: oprc/templates/gateways.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oprc-gateway
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: oprc
      app.kubernetes.io/instance: oprc
      app.kubernetes.io/component: gateway
---
# Source: oprc/templates/hosts.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oprc-host
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: host
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: oprc
      app.kubernetes.io/instance: oprc
      app.kubernetes.io/component: host
---
# Source: oprc/templates/gateways.yaml
apiVersion: v1
kind: Service
metadata:
  name: oprc
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: gateway
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: gateway
  ports:
    - { name: http, port: 8080, targetPort: http }
---
# Source: oprc/templates/hosts.yaml
# Gives each host a name on the mesh. Hosts need the names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: oprc-mesh
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: host
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: host
  ports:
    - { name: mesh, port: 7447, protocol: UDP }
---
# Source: oprc/templates/gateways.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oprc-gateway
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: oprc
      app.kubernetes.io/instance: oprc
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: oprc
        app.kubernetes.io/instance: oprc
        app.kubernetes.io/component: gateway
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # its variables would begin with OPRC_, like settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise the group could read the data directory after a restart
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 300 # on SIGTERM, a gateway finishes its calls
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: oprc
              app.kubernetes.io/instance: oprc
              app.kubernetes.io/component: gateway
      containers:
        - name: gateway
          image: oprc:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - gateway
            - --listen=0.0.0.0:8080
            - --auth
            - --root-key-file=/etc/oprc/secret/root-key
            - --mesh-secret-file=/etc/oprc/secret/mesh-secret
            - --join=quic/oprc-host-0.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
            - --join=quic/oprc-host-1.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
            - --join=quic/oprc-host-2.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
          env:
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: OPRC_MAX_CONNECTIONS, value: "1024" }
            - { name: OPRC_MAX_STREAMS, value: "768" }
          ports:
            - { name: http, containerPort: 8080 }
          lifecycle:
            preStop: { sleep: { seconds: 5 } } # until no new connections arrive; SIGTERM then finishes the running requests
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTP }
            timeoutSeconds: 5
            periodSeconds: 5
          resources:
            limits:
              memory: 6Gi
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: secret, mountPath: /etc/oprc/secret }
      volumes:
        - name: secret
          secret:
            secretName: oprc
            defaultMode: 0440
            items:
              - { key: mesh-secret, path: mesh-secret }
              - { key: root-key, path: root-key }
---
# Source: oprc/templates/hosts.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: oprc-host
  labels:
    app.kubernetes.io/name: oprc
    app.kubernetes.io/instance: oprc
    app.kubernetes.io/component: host
    oprc/pool: ""
spec:
  serviceName: oprc-mesh
  replicas: 3
  podManagementPolicy: Parallel # a new cluster forms when all its hosts are present; updates still replace one at a time
  minReadySeconds: 10 # an updated host catches up before the next one stops
  selector:
    matchLabels:
      app.kubernetes.io/name: oprc
      app.kubernetes.io/instance: oprc
      app.kubernetes.io/component: host
      oprc/pool: ""
  template:
    metadata:
      labels:
        app.kubernetes.io/name: oprc
        app.kubernetes.io/instance: oprc
        app.kubernetes.io/component: host
        oprc/pool: ""
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # its variables would begin with OPRC_, like settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise the group could read the data directory after a restart
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 300 # on SIGTERM, a host finishes its calls and transfers its leaderships
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # otherwise a node that admits no host counts as an empty one
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: oprc
              app.kubernetes.io/instance: oprc
              app.kubernetes.io/component: host
              oprc/pool: ""
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: oprc
              app.kubernetes.io/instance: oprc
              app.kubernetes.io/component: host
              oprc/pool: ""
      containers:
        - name: host
          image: oprc:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - host
            - --data-dir=/var/lib/oprc/data
            - --health-listen=0.0.0.0:8081
            - --mesh-listen=quic/$(POD_NAME).oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
            - --bootstrap-expect=3
            - --mesh-secret-file=/etc/oprc/secret/mesh-secret
            - --join=quic/oprc-host-0.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
            - --join=quic/oprc-host-1.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
            - --join=quic/oprc-host-2.oprc-mesh.$(POD_NAMESPACE).svc.cluster.local:7447
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: OPRC_ZONE # empty before Kubernetes 1.35
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: TOKIO_WORKER_THREADS
              value: "4"
          ports:
            - { name: mesh, containerPort: 7447, protocol: UDP }
            - { name: health, containerPort: 8081 }
          startupProbe: # a host first replays the end of its log
            httpGet: { path: /healthz, port: health }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            timeoutSeconds: 5
            periodSeconds: 5
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "1"
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/oprc }
            - { name: secret, mountPath: /etc/oprc/secret }
      volumes:
        - name: secret
          secret:
            secretName: oprc
            defaultMode: 0440
            items: [{ key: mesh-secret, path: mesh-secret }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
