{{- $part := dict "root" . "component" "gateway" }}
{{- $scheme := empty .Values.gateways.tlsSecret | ternary "HTTP" "HTTPS" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "oprc.labels" $part | nindent 4 }}
  {{- with .Values.gateways.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.gateways.service.type }}
  selector: {{- include "oprc.labels" $part | nindent 4 }}
  ports:
    - { name: http, port: {{ .Values.gateways.service.port }}, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "oprc.labels" $part | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "oprc.labels" $part | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "oprc.labels" $part | nindent 4 }}
spec:
  replicas: {{ .Values.gateways.replicas }}
  selector:
    matchLabels: {{- include "oprc.labels" $part | nindent 6 }}
  template:
    metadata:
      labels: {{- include "oprc.labels" $part | nindent 8 }}
    spec:
      {{- include "oprc.podSpec" . | nindent 6 }}
      {{- with .Values.gateways.podSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: 300 # on SIGTERM, a gateway finishes its calls
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "oprc.labels" $part | nindent 14 }}
      containers:
        - name: gateway
          {{- include "oprc.image" . | nindent 10 }}
          args:
            - gateway
            - --listen=0.0.0.0:8080
            - --auth
            {{- if not .Values.gateways.disableRootKey }}
            - --root-key-file=/etc/oprc/secret/root-key
            {{- end }}
            {{- if .Values.gateways.tlsSecret }}
            - --tls-cert=/etc/oprc/tls/tls.crt
            - --tls-key=/etc/oprc/tls/tls.key
            {{- end }}
            {{- include "oprc.meshArgs" . | nindent 12 }}
            {{- with .Values.gateways.args }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            {{- range $key, $value := .Values.gateways.tuning }}
            - { name: OPRC_{{ $key | upper | replace "-" "_" }}, value: {{ toJson $value | trimAll "\"" | quote }} }
            {{- end }}
          ports:
            - { name: http, containerPort: 8080 }
          lifecycle:
            preStop: { sleep: { seconds: 5 } } # until no new connections arrive; SIGTERM then finishes the running requests
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            periodSeconds: 5
          resources: {{- toYaml .Values.gateways.resources | nindent 12 }}
          {{- include "oprc.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - { name: secret, mountPath: /etc/oprc/secret }
            {{- if .Values.gateways.tlsSecret }}
            - { name: tls, mountPath: /etc/oprc/tls }
            {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ .Values.secret }}
            defaultMode: 0440
            items:
              - { key: mesh-secret, path: mesh-secret }
              {{- if not .Values.gateways.disableRootKey }}
              - { key: root-key, path: root-key }
              {{- end }}
        {{- with .Values.gateways.tlsSecret }}
        - name: tls
          secret: { secretName: {{ . }}, defaultMode: 0440 }
        {{- end }}
