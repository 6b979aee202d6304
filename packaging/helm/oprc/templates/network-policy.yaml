{{- /* `helm upgrade --reuse-values` provides no defaults for values that the installed release lacks. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
{{- $labels := dict "app.kubernetes.io/name" "oprc" "app.kubernetes.io/instance" .Release.Name }}
{{- $components := dict "key" "app.kubernetes.io/component" "operator" "In" "values" (list "host" "gateway") }}
{{- $pods := dict "matchLabels" $labels "matchExpressions" (list $components) }}
{{- $members := prepend ($policy.meshPeers | default list) (dict "podSelector" $pods) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "oprc.labels" (dict "root" . "component" "mesh") | nindent 4 }}
spec:
  podSelector: {{- toYaml $pods | nindent 4 }}
  policyTypes: [Ingress{{ if $policy.restrictMeshEgress }}, Egress{{ end }}]
  ingress:
    - ports: [{ port: 7447, protocol: {{ include "oprc.meshProtocol" . }} }] # the mesh
      from: {{- toYaml $members | nindent 8 }}
    - ports: [{ port: 8080 }, { port: 8081 }] # the API of gateways; health and metrics of hosts
      {{- with $policy.httpClients }}
      {{- $gridJob := include "oprc.labels" (dict "root" $ "component" "grids") | fromYaml }}
      from: {{- append . (dict "podSelector" (dict "matchLabels" $gridJob)) | toYaml | nindent 8 }}
      {{- end }}
  {{- if $policy.restrictMeshEgress }}
  egress:
    - ports: [{ port: 7447, protocol: {{ include "oprc.meshProtocol" . }} }]
      to: {{- toYaml $members | nindent 8 }}
    - ports: # a policy can only allow, so this lists all other ports
        - { port: 1, endPort: 7446 }
        - { port: 7448, endPort: 65535 }
        - { port: 1, endPort: 7446, protocol: UDP }
        - { port: 7448, endPort: 65535, protocol: UDP }
  {{- end }}
{{- end }}
