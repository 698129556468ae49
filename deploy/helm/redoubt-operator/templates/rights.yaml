apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "labels" . | nindent 4 }}
rules:
  # The custom resources that define groups.
  {{- range $api := list "redoubt.io" "databases.spotahome.com" "redis.redis.opstreelabs.in" "app.redislabs.com" }}
  - apiGroups: [{{ $api }}]
    resources: ["*"]
    verbs: [get, list, watch, patch]
  # Required for owner references where the API server enforces permissions for them, as on OpenShift.
  - apiGroups: [{{ $api }}]
    resources: ["*/finalizers"]
    verbs: [update]
  {{- end }}
  # To detect whether the platform assigns user IDs.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  # The objects that make up a group.
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, services, configmaps, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [roles, rolebindings]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update, patch]
  # Passwords and certificates that a group references or that the operator generates.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, delete]
  # To detect lost and draining nodes.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # To detect conflicting operators, and to run the backup Deployments.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # To retain the PVCs of StatefulSets that a previous operator created.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name }}
    namespace: {{ .Release.Namespace }}
