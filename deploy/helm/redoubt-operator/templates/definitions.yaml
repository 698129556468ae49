{{- /* Deleting a CRD deletes all its objects and their pods, so the CRDs are kept when the chart is uninstalled. */}}
{{- $served := dict
  "redoubt.io" true
  "databases.spotahome.com" .Values.compat.spotahome.enabled
  "redis.redis.opstreelabs.in" .Values.compat.opstree.enabled
  "app.redislabs.com" .Values.compat.redisEnterprise.enabled
}}
{{- range $text := splitList "---\n" (.Files.Get "definitions.yaml") | compact }}
{{- $definition := fromJson $text }}
{{- if get $served $definition.spec.group }}
{{- $_ := set $definition.metadata "annotations" (dict "helm.sh/resource-policy" "keep") }}
---
{{ toYaml $definition }}
{{- end }}
{{- end }}
