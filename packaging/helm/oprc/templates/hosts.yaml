{{- $part := dict "root" . "component" "host" }}
# Gives each host a name on the mesh. Hosts need the names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-mesh
  labels: {{- include "oprc.labels" $part | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "oprc.labels" $part | nindent 4 }}
  ports:
    - { name: mesh, port: 7447, protocol: {{ include "oprc.meshProtocol" . }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-host
  labels: {{- include "oprc.labels" $part | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "oprc.labels" $part | nindent 6 }}
{{- /* One StatefulSet for `hosts`, which has no name here, and one for each pool. */}}
{{- $sets := dict "" .Values.hosts }}
{{- range $pool, $own := .Values.pools }}
{{- $inherited := omit (deepCopy $.Values.hosts) "replicas" "labels" "reservedFor" }}
{{- $_ := set $sets $pool (mergeOverwrite (dict "reservedFor" "") $inherited $own) }}
{{- end }}
{{- $reservations := list }}
{{- range $pool, $hosts := $sets }}
{{- $part := dict "root" $ "component" "host" "pool" $pool }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-host{{ with $pool }}-{{ . }}{{ end }}
  labels: {{- include "oprc.labels" $part | nindent 4 }}
spec:
  serviceName: {{ $.Release.Name }}-mesh
  replicas: {{ $hosts.replicas }}
  podManagementPolicy: Parallel # a new cluster forms when all its hosts are present; updates still replace one at a time
  minReadySeconds: 10 # an updated host catches up before the next one stops
  {{- /* StatefulSets update at the same time, so two that share a grid could stop its majority. */}}
  {{- if has $hosts.reservedFor $reservations }}
  updateStrategy: { type: OnDelete } # another StatefulSet has replicas of the same grids
  {{- end }}
  {{- $reservations = append $reservations $hosts.reservedFor }}
  selector:
    matchLabels: {{- include "oprc.labels" $part | nindent 6 }}
  template:
    metadata:
      labels: {{- include "oprc.labels" $part | nindent 8 }}
    spec:
      {{- include "oprc.podSpec" $ | nindent 6 }}
      {{- with $hosts.podSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: 300 # on SIGTERM, a host finishes its calls and transfers its leaderships
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # otherwise a node that admits no host counts as an empty one
          labelSelector:
            matchLabels: {{- include "oprc.labels" $part | nindent 14 }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "oprc.labels" $part | nindent 14 }}
      containers:
        - name: host
          {{- include "oprc.image" $ | nindent 10 }}
          args:
            - host
            - --data-dir=/var/lib/oprc/data
            - --health-listen=0.0.0.0:8081
            - --mesh-listen={{ include "oprc.endpoint" (dict "root" $ "host" "$(POD_NAME)") }}
            {{- if not $pool }}
            - --bootstrap-expect={{ $hosts.bootstrapExpect }}
            {{- end }}
            {{- range $hosts.labels }}
            - --label={{ . }}
            {{- end }}
            {{- with $hosts.reservedFor }}
            - --reserved-for={{ . }}
            {{- end }}
            {{- include "oprc.meshArgs" $ | nindent 12 }}
            {{- with $hosts.args }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: OPRC_ZONE # empty before Kubernetes 1.35
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: TOKIO_WORKER_THREADS
              value: {{ $hosts.threads | default 4 | quote }}
            {{- range $key, $value := $hosts.tuning }}
            - { name: OPRC_{{ $key | upper | replace "-" "_" }}, value: {{ toJson $value | trimAll "\"" | quote }} }
            {{- end }}
          ports:
            - { name: mesh, containerPort: 7447, protocol: {{ include "oprc.meshProtocol" $ }} }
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
          resources: {{- toYaml $hosts.resources | nindent 12 }}
          {{- include "oprc.containerSecurity" $ | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/oprc }
            - { name: secret, mountPath: /etc/oprc/secret }
      volumes:
        - name: secret
          secret:
            secretName: {{ $.Values.secret }}
            defaultMode: 0440
            items: [{ key: mesh-secret, path: mesh-secret }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $hosts.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ $hosts.storage.size }} }
{{- end }}
