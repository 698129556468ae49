#!/bin/bash
# Provisions and expands local volumes, in place of a CSI driver. The storage class "fixed" does not allow expansion.
set -uo pipefail

for class in standard:true:true longhorn:false:true fixed:false:false; do
    IFS=: read -r name is_default can_expand <<<"$class"
    kubectl create -f - <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: $name
  annotations: {storageclass.kubernetes.io/is-default-class: "$is_default"}
provisioner: redoubt.io/test
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: $can_expand
END
done

fields='{.metadata.namespace},{.metadata.name},{.metadata.uid},{.spec.storageClassName},{.spec.resources.requests.storage}'
fields+=',{.status.capacity.storage},{.metadata.annotations.volume\.kubernetes\.io/selected-node}{"\n"}'
while true; do
    kubectl get persistentvolumeclaims --all-namespaces --watch --output "jsonpath=$fields" |
        while IFS=, read -r namespace name uid class size capacity node; do
            if [[ $capacity && $capacity != "$size" ]]; then
                kubectl patch persistentvolume "$uid" --patch "spec: {capacity: {storage: $size}}"
                kubectl patch persistentvolumeclaim "$name" --namespace "$namespace" --subresource status \
                    --patch "status: {capacity: {storage: $size}}"
            elif [[ $node && ! -d $STATE/$node/lib/volumes/$uid ]]; then
                mkdir -p "$STATE/$node/lib/volumes/$uid"
                kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: "$uid"}
spec:
  storageClassName: $class
  accessModes: [ReadWriteOnce]
  capacity: {storage: $size}
  claimRef: {namespace: $namespace, name: $name, uid: "$uid"}
  local: {path: /var/lib/volumes/$uid}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]
END
            fi
        done
    sleep 1
done
