{{- /* Pods with and without TLS cannot connect, so a rolling update would split the cluster. `helm template` finds no hosts. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-host" .Release.Name) }}
{{- $hasTls := toJson .spec.template.spec.containers | contains "--mesh-listen=tls/" }}
{{- if eq $hasTls (empty $.Values.mesh.tlsSecret) }}
{{- $advice := ternary "set mesh.tlsSecret to their Secret" "set mesh.tlsSecret=\"\"" $hasTls }}
{{- fail (printf "running hosts cannot turn mesh TLS on or off: %s, or stop all pods first (docs/guide/kubernetes.md#tls)" $advice) }}
{{- end }}
{{- end }}
{{- if .Values.mesh.tlsSecret }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-mesh
  labels: {{- include "oprc.labels" (dict "root" . "component" "mesh") | nindent 4 }}
data:
  # Processes also connect to addresses that they learn of, which are not in certificates. So any certificate of the authority is accepted:
  # use one that signs for this mesh only.
  zenoh.json5: |
    {
      transport: { link: {
        protocols: ["tls"],
        tls: {
          enable_mtls: true,
          verify_name_on_connect: false,
          root_ca_certificate: "/etc/oprc/mesh/ca.crt",
          listen_certificate: "/etc/oprc/mesh/tls.crt", listen_private_key: "/etc/oprc/mesh/tls.key",
          connect_certificate: "/etc/oprc/mesh/tls.crt", connect_private_key: "/etc/oprc/mesh/tls.key",
        },
      } },
    }
{{- end }}
