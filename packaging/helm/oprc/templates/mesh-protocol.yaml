{{- /* Pods with different protocols cannot connect, so a rolling update would split the cluster. `helm template` finds no hosts. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-host" .Release.Name) }}
{{- if not (toJson .spec.template.spec.containers | contains (printf "--mesh-listen=%s/" $.Values.mesh.protocol)) }}
{{- fail "running hosts cannot change mesh.protocol: keep it, or stop all pods first (docs/operate/kubernetes.md#tls)" }}
{{- end }}
{{- end }}
