{{- define "oprc.labels" -}}
app.kubernetes.io/name: oprc
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .component }}
{{- if hasKey . "pool" }}
oprc/pool: {{ quote .pool }}
{{- end }}
{{- end }}

{{- define "oprc.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- /* The mesh endpoint of a host. Its own full name is in the file /etc/hosts of each pod, and in its certificate. */ -}}
{{- define "oprc.endpoint" -}}
{{- with .root -}}
{{ .Values.mesh.protocol }}/{{ $.host }}.{{ .Release.Name }}-mesh.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}:7447
{{- end }}
{{- end }}

{{- /* The hosts that create the cluster. Their names do not change when hosts are added. */ -}}
{{- define "oprc.meshArgs" -}}
- --mesh-secret-file=/etc/oprc/secret/mesh-secret
{{- range $host := until (int .Values.hosts.bootstrapExpect) }}
- --join={{ include "oprc.endpoint" (dict "root" $ "host" (printf "%s-host-%d" $.Release.Name $host)) }}
{{- end }}
{{- end }}

{{- /* The protocol of the mesh port, as Kubernetes names it. */ -}}
{{- define "oprc.meshProtocol" -}}
{{ get (dict "quic" "UDP" "tcp" "TCP") .Values.mesh.protocol | required "mesh.protocol must be quic or tcp" }}
{{- end }}

{{- define "oprc.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false # its variables would begin with OPRC_, like settings
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch # otherwise the group could read the data directory after a restart
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "oprc.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
