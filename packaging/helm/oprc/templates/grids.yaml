{{- if .Values.grids }}
{{- $part := dict "root" . "component" "grids" }}
{{- $job := .Values.gridJob }}
{{- if and .Values.gateways.disableRootKey (not $job.keySecret) }}
{{- fail "grids need a key: with gateways.disableRootKey, set gridJob.keySecret" }}
{{- end }}
{{- if and .Values.gateways.tlsSecret (not $job.server) }}
{{- fail "grids need a URL that the gateways' certificate names: with gateways.tlsSecret, set gridJob.server" }}
{{- end }}
# Creates or updates the grids. It fails and is repeated until their hosts have joined.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-grids
  labels: {{- include "oprc.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 8
  template:
    metadata:
      labels: {{- include "oprc.labels" $part | nindent 8 }}
    spec:
      {{- include "oprc.podSpec" . | nindent 6 }}
      {{- with .Values.gateways.podSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      restartPolicy: Never # keeps the output of failed attempts
      containers:
        {{- range $index, $name := keys .Values.grids | sortAlpha }}
        {{- $grid := get $.Values.grids $name }}
        - name: grid-{{ $index }}
          {{- include "oprc.image" $ | nindent 10 }}
          args:
            - cluster
            - grid
            - create
            - {{ quote $name }}
            - --or-update
            - --classes={{ join "," $grid.classes }}
            - --selector={{ join "," $grid.selector }}
            {{- with $grid.partitions }}
            - --partitions={{ . }}
            {{- end }}
            {{- with $grid.replicas }}
            - --replicas={{ . }}
            {{- end }}
            - --server={{ $job.server | default (printf "http://%s:%v" $.Release.Name $.Values.gateways.service.port) }}
            - --key-file=/etc/oprc/secret/key
            {{- if $job.caSecret }}
            - --ca=/etc/oprc/secret/ca.crt
            {{- end }}
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 256Mi }
          {{- include "oprc.containerSecurity" $ | nindent 10 }}
          volumeMounts:
            - { name: secret, mountPath: /etc/oprc/secret }
        {{- end }}
      volumes:
        - name: secret
          projected:
            defaultMode: 0440
            sources:
              {{- with $job.keySecret }}
              - secret: { name: {{ . }}, items: [{ key: token, path: key }] }
              {{- else }}
              - secret: { name: {{ .Values.secret }}, items: [{ key: root-key, path: key }] }
              {{- end }}
              {{- with $job.caSecret }}
              - secret: { name: {{ . }}, items: [{ key: ca.crt, path: ca.crt }] }
              {{- end }}
{{- end }}
