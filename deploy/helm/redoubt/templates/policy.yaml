{{- if .Values.networkPolicy.enabled }}
{{- $group := dict "redisfailovers.databases.spotahome.com/name" .Release.Name }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $group | nindent 6 }}
  {{- if .Values.networkPolicy.egress }}
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- toYaml $group | nindent 14 }}
    # DNS and the API server.
    - ports:
        {{- range list 53 5353 }}
        - {port: {{ . }}, protocol: UDP}
        {{- end }}
        {{- range list 53 5353 443 6443 8443 }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
    # The group itself, and the operator.
    - from:
        - podSelector:
            matchLabels:
              {{- toYaml $group | nindent 14 }}
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
    - ports:
        - port: redis
        - port: sentinel
      {{- with .Values.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports:
        - port: metrics
{{- end }}
