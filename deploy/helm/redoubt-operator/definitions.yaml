---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"activeActive\":\"rolling\",\"activeActive.password\":\"live\",\"activeActive.peers\":\"live\",\"activeActive.region\":\"immutable\",\"affinity\":\"rolling\",\"autoscaling\":\"live\",\"backup\":\"live\",\"encryption\":\"rolling\",\"exporter\":\"rolling\",\"flash\":\"rolling\",\"image\":\"rolling\",\"imagePullPolicy\":\"rolling\",\"imagePullSecrets\":\"rolling\",\"logging\":\"rolling\",\"logging.slowLog\":\"live\",\"lossless\":\"phased\",\"maintenance\":\"live\",\"networkPolicy\":\"live\",\"nodeSelector\":\"rolling\",\"password\":\"phased\",\"password.key\":\"rolling\",\"password.secret\":\"rolling\",\"podTemplate\":\"rolling\",\"priorityClassName\":\"rolling\",\"replicaOf\":\"live\",\"replicaOf.standby\":\"immutable\",\"resources\":\"rolling\",\"restore\":\"immutable\",\"sentinelSettings\":\"live\",\"servers\":\"live\",\"service\":\"live\",\"serviceAccountName\":\"rolling\",\"settings\":\"live\",\"settingsFrom\":\"live\",\"shards\":\"live\",\"stopped\":\"live\",\"storage\":\"phased\",\"storage.reclaim\":\"live\",\"storage.size\":\"live\",\"tls\":\"phased\",\"tls.allowPlaintext\":\"rolling\",\"tls.secret\":\"rolling\",\"tolerations\":\"rolling\",\"topologySpreadConstraints\":\"rolling\",\"users\":\"rolling\",\"zones\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redoubtclusters.redoubt.io"
  },
  "spec": {
    "group": "redoubt.io",
    "names": {
      "kind": "RedoubtCluster",
      "listKind": "RedoubtClusterList",
      "plural": "redoubtclusters",
      "shortNames": [
        "redoubt"
      ],
      "singular": "redoubtcluster"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".status.ready",
            "name": "Ready",
            "type": "string"
          },
          {
            "jsonPath": ".status.primary",
            "name": "Primary",
            "type": "string"
          },
          {
            "jsonPath": ".status.inSync",
            "name": "In sync",
            "type": "integer"
          },
          {
            "jsonPath": ".status.lag",
            "name": "Lag",
            "type": "integer"
          },
          {
            "jsonPath": ".status.lastFailover",
            "name": "Last failover",
            "type": "date"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          },
          {
            "jsonPath": ".status.version",
            "name": "Version",
            "priority": 1,
            "type": "string"
          }
        ],
        "name": "v1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "default": {},
                "description": "The desired state of the group. An empty spec gives a primary and two replicas with a generated password and no volumes.",
                "properties": {
                  "activeActive": {
                    "description": "Makes the group one of several regions that all accept writes. Change class: rolling.",
                    "properties": {
                      "password": {
                        "description": "The password of the default user in the other regions. The default is this group's password. Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "peers": {
                        "description": "The other regions. Change class: live.",
                        "items": {
                          "description": "Another region of an active-active deployment.",
                          "properties": {
                            "addresses": {
                              "description": "Services or servers of the region, as HOST:PORT.",
                              "items": {
                                "pattern": "^[^/ ]+:[0-9]+$",
                                "type": "string"
                              },
                              "maxItems": 32,
                              "minItems": 1,
                              "type": "array"
                            },
                            "name": {
                              "description": "The name of the region.",
                              "pattern": "^[A-Za-z0-9._-]+$",
                              "type": "string"
                            }
                          },
                          "required": [
                            "name",
                            "addresses"
                          ],
                          "type": "object"
                        },
                        "maxItems": 4,
                        "type": "array"
                      },
                      "region": {
                        "description": "The name of this region. It must be unique, and cannot be changed. Change class: immutable.",
                        "maxLength": 64,
                        "pattern": "^[A-Za-z0-9._-]+$",
                        "type": "string"
                      }
                    },
                    "required": [
                      "region",
                      "peers"
                    ],
                    "type": "object"
                  },
                  "affinity": {
                    "description": "The affinity of the pods. By default, the servers of a shard prefer different nodes and zones. Change class: rolling.",
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "autoscaling": {
                    "description": "Adds and removes shards according to memory use. The shards field is the minimum. Change class: live.",
                    "properties": {
                      "maxShards": {
                        "description": "The maximum number of shards. Change class: live.",
                        "maximum": 1000,
                        "minimum": 3,
                        "type": "integer"
                      },
                      "memoryThresholdPercent": {
                        "description": "A shard is added while the primaries together use more than this share of their maxmemory. The default is 70. Change class: live.",
                        "maximum": 99,
                        "minimum": 1,
                        "type": "integer"
                      },
                      "scaleDownAfterSeconds": {
                        "description": "How long the data must fit in one shard fewer, at 2/3 of the threshold, before a shard is removed. The default is 3600. Change class: live.",
                        "minimum": 0,
                        "type": "integer"
                      },
                      "scaleUpAfterSeconds": {
                        "description": "How long memory use must exceed the threshold before a shard is added. The default is 300. Change class: live.",
                        "minimum": 0,
                        "type": "integer"
                      }
                    },
                    "required": [
                      "maxShards"
                    ],
                    "type": "object"
                  },
                  "backup": {
                    "description": "Continuous backup, with point-in-time recovery. Change class: live.",
                    "properties": {
                      "access": {
                        "description": "A deprecated name of credentialsSecret. Change class: live.",
                        "type": "string"
                      },
                      "authority": {
                        "description": "A deprecated name of caSecret. Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "caSecret": {
                        "description": "The CA certificates for the object store. Required for HTTPS, because the image has none. The default key is \"ca.crt\". Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "claim": {
                        "description": "A deprecated name of persistentVolumeClaim. Change class: live.",
                        "type": "string"
                      },
                      "credentialsSecret": {
                        "description": "A secret whose keys become environment variables for the object store, such as AWS_ACCESS_KEY_ID. Change class: live.",
                        "type": "string"
                      },
                      "every": {
                        "description": "A deprecated name of snapshotInterval. Change class: live.",
                        "pattern": "^[0-9]+[smhd]$",
                        "type": "string"
                      },
                      "folder": {
                        "description": "A deprecated name of path. Change class: live.",
                        "type": "string"
                      },
                      "googleCredentials": {
                        "description": "A credentials file for Google Cloud Storage, such as the configuration of workload identity federation. Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. The default is \"credentials.json\". Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          },
                          "tokenAudience": {
                            "description": "Mounts a token of the pod's service account with this audience at /var/run/service-account/token, for federation. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "keep": {
                        "description": "A deprecated name of retention. Change class: live.",
                        "pattern": "^[0-9]+[smhd]$",
                        "type": "string"
                      },
                      "passphrase": {
                        "description": "The passphrase or age identity that encrypts the backups. The default key is \"passphrase\". Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "path": {
                        "description": "The directory on the claim. The default is the name of the group. Change class: live.",
                        "type": "string"
                      },
                      "persistentVolumeClaim": {
                        "description": "A PersistentVolumeClaim to use instead of an object store. Change class: live.",
                        "type": "string"
                      },
                      "podLabels": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "description": "Additional labels of that pod, such as \"azure.workload.identity/use\". Change class: live.",
                        "type": "object"
                      },
                      "resources": {
                        "description": "The CPU and memory requests and limits of the container that accesses the store. Change class: live.",
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": true
                      },
                      "retention": {
                        "description": "The retention period: how far back a restore can go. The default is 30d. Change class: live.",
                        "pattern": "^[0-9]+[smhd]$",
                        "type": "string"
                      },
                      "serviceAccountName": {
                        "description": "The service account of the pod that accesses the store, for workload identity. Change class: live.",
                        "type": "string"
                      },
                      "snapshotInterval": {
                        "description": "The interval between full snapshots, such as 30m, 12h or 7d. The default is 24h. Change class: live.",
                        "pattern": "^[0-9]+[smhd]$",
                        "type": "string"
                      },
                      "snapshotTime": {
                        "description": "The time of day in UTC at which full snapshots start, such as 03:00. Change class: live.",
                        "pattern": "^([01][0-9]|2[0-3]):[0-5][0-9]$",
                        "type": "string"
                      },
                      "store": {
                        "description": "An object store location that no other group uses: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. Change class: live.",
                        "pattern": "^(s3|az|gs)://.+",
                        "type": "string"
                      }
                    },
                    "type": "object"
                  },
                  "encryption": {
                    "description": "Encrypts the data files of the servers with the keys in a secret, one per line. The default key of the secret is \"keys\". Change class: rolling.",
                    "properties": {
                      "key": {
                        "description": "The key in the secret. Change class: rolling.",
                        "type": "string"
                      },
                      "secret": {
                        "description": "The name of a secret in this namespace. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "secret"
                    ],
                    "type": "object"
                  },
                  "exporter": {
                    "description": "A Prometheus exporter in the pod of each server. Change class: rolling.",
                    "properties": {
                      "args": {
                        "description": "The command-line arguments of the exporter. Change class: rolling.",
                        "items": {
                          "type": "string"
                        },
                        "type": "array"
                      },
                      "enabled": {
                        "description": "Adds the exporter. The default is false. Change class: rolling.",
                        "type": "boolean"
                      },
                      "env": {
                        "description": "The environment variables of the exporter. Change class: rolling.",
                        "items": {
                          "type": "object",
                          "x-kubernetes-preserve-unknown-fields": true
                        },
                        "type": "array"
                      },
                      "image": {
                        "description": "The image of an exporter such as redis_exporter. The default is Redoubt's own exporter. Change class: rolling.",
                        "type": "string"
                      },
                      "imagePullPolicy": {
                        "description": "The pull policy of the image: Always, IfNotPresent or Never. Change class: rolling.",
                        "type": "string"
                      },
                      "port": {
                        "description": "The port of the metrics. The default is 9121. Change class: rolling.",
                        "maximum": 65535,
                        "minimum": 1,
                        "type": "integer"
                      },
                      "resources": {
                        "description": "The CPU and memory requests and limits of the exporter. Change class: rolling.",
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": true
                      },
                      "securityContext": {
                        "description": "The security context of the exporter. Change class: rolling.",
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": true
                      }
                    },
                    "type": "object"
                  },
                  "flash": {
                    "description": "Tiered storage: a volume for each server that holds the values that do not fit into maxmemory. It is deleted with the pod. Change class: rolling.",
                    "properties": {
                      "size": {
                        "description": "The size of each volume, such as 100Gi. Allow 2.5 times the size of the values. A change replaces the pods. Change class: rolling.",
                        "type": "string"
                      },
                      "storageClassName": {
                        "description": "The storage class, preferably of local SSDs. The default is the cluster's default class. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "size"
                    ],
                    "type": "object"
                  },
                  "image": {
                    "description": "The image of the pods. The default is the operator's image, so upgrading the operator upgrades the group. Change class: rolling.",
                    "type": "string"
                  },
                  "imagePullPolicy": {
                    "description": "The pull policy of the image: Always, IfNotPresent or Never. Change class: rolling.",
                    "type": "string"
                  },
                  "imagePullSecrets": {
                    "description": "Secrets in this namespace for pulling images. Change class: rolling.",
                    "items": {
                      "type": "object",
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "type": "array"
                  },
                  "logging": {
                    "description": "The log format of all containers, and the logging of slow commands. Change class: rolling.",
                    "properties": {
                      "format": {
                        "description": "The format of log lines. The default is legacy, the format of Redis. Change class: rolling.",
                        "enum": [
                          "legacy",
                          "logfmt",
                          "json"
                        ],
                        "type": "string"
                      },
                      "slowLog": {
                        "description": "Writes each entry of the slow log as a log line. The default is false. Change class: live.",
                        "type": "boolean"
                      }
                    },
                    "type": "object"
                  },
                  "lossless": {
                    "description": "Enables lossless mode: a write is acknowledged only when it is on the volumes of a majority of the servers. Requires storage, and 3 or 5 servers. Can be changed while the group serves clients. Change class: phased.",
                    "type": "boolean"
                  },
                  "maintenance": {
                    "description": "Restricts rolling updates and automatic scale-downs to a recurring period. Change class: live.",
                    "properties": {
                      "window": {
                        "description": "The period in UTC: weekly, such as sun:05:00-sun:07:00, or daily, such as 03:00-05:00. Change class: live.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "window"
                    ],
                    "type": "object"
                  },
                  "networkPolicy": {
                    "description": "A NetworkPolicy that allows the connections that the group needs, and no others. Change class: live.",
                    "properties": {
                      "egress": {
                        "description": "Also covers outgoing connections, which a default-deny namespace requires. The default is true, unless podTemplate adds containers. Change class: live.",
                        "type": "boolean"
                      },
                      "enabled": {
                        "description": "Creates the policy. The default is false. Change class: live.",
                        "type": "boolean"
                      },
                      "from": {
                        "description": "The clients that may connect to servers and sentinels, as peers of a NetworkPolicy. The default is everyone. Change class: live.",
                        "items": {
                          "type": "object",
                          "x-kubernetes-preserve-unknown-fields": true
                        },
                        "type": "array"
                      }
                    },
                    "type": "object"
                  },
                  "nodeSelector": {
                    "additionalProperties": {
                      "type": "string"
                    },
                    "description": "The labels that a node needs to run the pods. Change class: rolling.",
                    "type": "object"
                  },
                  "password": {
                    "description": "The password of the default user. The operator generates one unless a secret is named. Change class: phased.",
                    "properties": {
                      "enabled": {
                        "description": "Set to false to let clients connect without a password. The default is true. Change class: phased.",
                        "type": "boolean"
                      },
                      "key": {
                        "description": "The key of the password in the secret. The default is \"password\". Change class: rolling.",
                        "type": "string"
                      },
                      "secret": {
                        "description": "The secret that contains the password. The default is a generated secret, NAME-password. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "type": "object"
                  },
                  "podTemplate": {
                    "description": "Labels, annotations and spec fields to add to the pods. A container named redis configures the server's container. Change class: rolling.",
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "priorityClassName": {
                    "description": "The priority class of the pods. Change class: rolling.",
                    "type": "string"
                  },
                  "replicaOf": {
                    "description": "Makes the group a read-only replica of another group. Remove the field to promote the group. Change class: live.",
                    "properties": {
                      "addresses": {
                        "description": "Servers or sentinels of the other group, as HOST:PORT. The first one that responds is queried for the primary. Change class: live.",
                        "items": {
                          "pattern": "^[^/ ]+:[0-9]+$",
                          "type": "string"
                        },
                        "maxItems": 100,
                        "minItems": 1,
                        "type": "array"
                      },
                      "discard": {
                        "description": "With `standby`, replaces data that the source does not have, after saving a snapshot. Remove it after the sync. Change class: live.",
                        "type": "boolean"
                      },
                      "masterName": {
                        "description": "The name of the other group in its sentinels. Required if they monitor several groups. Change class: live.",
                        "type": "string"
                      },
                      "password": {
                        "description": "The password of the other group. The default key is \"password\". Change class: live.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: live.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: live.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "standby": {
                        "description": "Makes the group a passive region with its own failover, which supports switchover and failback. The source must be Redoubt, and `addresses` must list servers. The default is true with shards, and false otherwise. Change class: immutable.",
                        "type": "boolean"
                      }
                    },
                    "required": [
                      "addresses"
                    ],
                    "type": "object"
                  },
                  "resources": {
                    "description": "The CPU and memory requests and limits of each server. Change class: rolling.",
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "restore": {
                    "description": "The backup that a new group starts from. Change class: immutable.",
                    "properties": {
                      "access": {
                        "description": "A deprecated name of credentialsSecret. Change class: immutable.",
                        "type": "string"
                      },
                      "authority": {
                        "description": "A deprecated name of caSecret. Change class: immutable.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: immutable.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: immutable.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "caSecret": {
                        "description": "The CA certificates for the object store. Required for HTTPS, because the image has none. The default key is \"ca.crt\". Change class: immutable.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: immutable.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: immutable.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "claim": {
                        "description": "A deprecated name of persistentVolumeClaim. Change class: immutable.",
                        "type": "string"
                      },
                      "credentialsSecret": {
                        "description": "A secret whose keys become environment variables for the object store, such as AWS_ACCESS_KEY_ID. Change class: immutable.",
                        "type": "string"
                      },
                      "folder": {
                        "description": "A deprecated name of path. Change class: immutable.",
                        "type": "string"
                      },
                      "googleCredentials": {
                        "description": "A credentials file for Google Cloud Storage, such as the configuration of workload identity federation. Change class: immutable.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. The default is \"credentials.json\". Change class: immutable.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: immutable.",
                            "type": "string"
                          },
                          "tokenAudience": {
                            "description": "Mounts a token of the pod's service account with this audience at /var/run/service-account/token, for federation. Change class: immutable.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "passphrase": {
                        "description": "The passphrase or age identity that encrypts the backups. The default key is \"passphrase\". Change class: immutable.",
                        "properties": {
                          "key": {
                            "description": "The key in the secret. Change class: immutable.",
                            "type": "string"
                          },
                          "secret": {
                            "description": "The name of a secret in this namespace. Change class: immutable.",
                            "type": "string"
                          }
                        },
                        "required": [
                          "secret"
                        ],
                        "type": "object"
                      },
                      "path": {
                        "description": "The directory on the claim. The default is the name of the group. Change class: immutable.",
                        "type": "string"
                      },
                      "persistentVolumeClaim": {
                        "description": "A PersistentVolumeClaim to use instead of an object store. Change class: immutable.",
                        "type": "string"
                      },
                      "podLabels": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "description": "Additional labels of that pod, such as \"azure.workload.identity/use\". Change class: immutable.",
                        "type": "object"
                      },
                      "resources": {
                        "description": "The CPU and memory requests and limits of the container that accesses the store. Change class: immutable.",
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": true
                      },
                      "serviceAccountName": {
                        "description": "The service account of the pod that accesses the store, for workload identity. Change class: immutable.",
                        "type": "string"
                      },
                      "store": {
                        "description": "An object store location that no other group uses: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. Change class: immutable.",
                        "pattern": "^(s3|az|gs)://.+",
                        "type": "string"
                      },
                      "to": {
                        "description": "The point in time to restore, such as 2026-12-24T02:03:04Z. The default is the latest. Change class: immutable.",
                        "type": "string"
                      }
                    },
                    "type": "object"
                  },
                  "sentinelSettings": {
                    "additionalProperties": {
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "description": "Sentinel's settings for this group by name, such as \"down-after-milliseconds: 1000\". Change class: live.",
                    "type": "object"
                  },
                  "servers": {
                    "default": 3,
                    "description": "The number of servers in each shard: one primary and its replicas. Change class: live.",
                    "maximum": 1000,
                    "minimum": 1,
                    "type": "integer"
                  },
                  "service": {
                    "description": "The Service that has the name of the group and routes to the primary. Change class: live.",
                    "properties": {
                      "annotations": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "description": "The annotations of the Service. Change class: live.",
                        "type": "object"
                      },
                      "type": {
                        "description": "The type of the Service. The default is ClusterIP. Change class: live.",
                        "enum": [
                          "ClusterIP",
                          "NodePort",
                          "LoadBalancer"
                        ],
                        "type": "string"
                      }
                    },
                    "type": "object"
                  },
                  "serviceAccountName": {
                    "description": "The service account of the pods. The operator creates one by default, and binds the agents' role to it in either case. Change class: rolling.",
                    "type": "string"
                  },
                  "settings": {
                    "additionalProperties": {
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "description": "Settings of redis.conf by name, such as \"maxmemory-policy: allkeys-lru\". A list repeats a setting. maxmemory defaults to three quarters of the memory limit. Change class: live.",
                    "type": "object"
                  },
                  "settingsFrom": {
                    "description": "ConfigMaps with settings that several groups share. Each key is the name of a setting. Later ConfigMaps override earlier ones, and the settings field overrides them all. Change class: live.",
                    "items": {
                      "description": "A source of shared settings.",
                      "properties": {
                        "configMapRef": {
                          "description": "A ConfigMap in this namespace.",
                          "properties": {
                            "name": {
                              "description": "The name of the ConfigMap.",
                              "type": "string"
                            }
                          },
                          "required": [
                            "name"
                          ],
                          "type": "object"
                        }
                      },
                      "required": [
                        "configMapRef"
                      ],
                      "type": "object"
                    },
                    "type": "array"
                  },
                  "shards": {
                    "description": "The number of shards. 1, the default, is a replicated group with Sentinel. 3 or more is a Redis Cluster. Change class: live.",
                    "maximum": 1000,
                    "minimum": 1,
                    "type": "integer"
                  },
                  "stopped": {
                    "description": "Deletes all pods and keeps the volumes. Change class: live.",
                    "type": "boolean"
                  },
                  "storage": {
                    "description": "A persistent volume for each server. It also enables the append-only file. Without it, data is lost with the last pod. Change class: phased.",
                    "properties": {
                      "reclaim": {
                        "description": "What happens to the volumes when this object is deleted. The default is Retain. Change class: live.",
                        "enum": [
                          "Retain",
                          "Delete"
                        ],
                        "type": "string"
                      },
                      "size": {
                        "description": "The size of each volume, such as 10Gi. It can be increased if the storage class allows expansion. Change class: live.",
                        "type": "string"
                      },
                      "storageClassName": {
                        "description": "The storage class. The default is the cluster's default class. A change moves the servers to new volumes. Change class: phased.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "size"
                    ],
                    "type": "object"
                  },
                  "tls": {
                    "description": "Encrypts all connections. The operator generates a CA and a certificate unless a secret is named. Change class: phased.",
                    "properties": {
                      "allowPlaintext": {
                        "description": "Also accepts plaintext connections on the same ports, so that clients can switch one at a time. The default is false. Change class: rolling.",
                        "type": "boolean"
                      },
                      "enabled": {
                        "description": "Enables TLS. The default is true if a secret is named, and false otherwise. Change class: phased.",
                        "type": "boolean"
                      },
                      "secret": {
                        "description": "A secret with tls.crt, tls.key and ca.crt. The default is a generated secret, NAME-tls. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "type": "object"
                  },
                  "tolerations": {
                    "description": "The tolerations of the pods. Change class: rolling.",
                    "items": {
                      "type": "object",
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "type": "array"
                  },
                  "topologySpreadConstraints": {
                    "description": "The topology spread constraints of the pods. Change class: rolling.",
                    "items": {
                      "type": "object",
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "type": "array"
                  },
                  "users": {
                    "description": "ACL users. If they include the default user, that definition replaces the password. Change class: rolling.",
                    "properties": {
                      "key": {
                        "description": "The key of the file in the secret. The default is \"users.acl\". Change class: rolling.",
                        "type": "string"
                      },
                      "secret": {
                        "description": "The secret that contains the ACL file. Changes apply without a restart. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "secret"
                    ],
                    "type": "object"
                  },
                  "zones": {
                    "description": "The availability zones over which the servers of each shard, and the primaries of a cluster, are spread. Change class: rolling.",
                    "properties": {
                      "names": {
                        "description": "At least 3 values of the node label topology.kubernetes.io/zone. Pods are assigned to them in turn. Change class: rolling.",
                        "items": {
                          "type": "string"
                        },
                        "maxItems": 100,
                        "minItems": 3,
                        "type": "array"
                      },
                      "spread": {
                        "description": "Whether a pod must run in its zone, or may run in another one if it cannot. The default is Required. Change class: rolling.",
                        "enum": [
                          "Required",
                          "Preferred"
                        ],
                        "type": "string"
                      }
                    },
                    "required": [
                      "names"
                    ],
                    "type": "object"
                  }
                },
                "type": "object"
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state of the group.",
                "properties": {
                  "conditions": {
                    "description": "The conditions of the group. Ready is true when the spec is in effect, all pods are ready and the Service routes to the primary.",
                    "items": {
                      "type": "object",
                      "x-kubernetes-preserve-unknown-fields": true
                    },
                    "type": "array"
                  },
                  "inSync": {
                    "description": "The number of replicas that are in sync with their primary.",
                    "minimum": 0,
                    "type": "integer"
                  },
                  "lag": {
                    "description": "The longest time, in seconds, since a replica was last in contact with its primary.",
                    "minimum": 0,
                    "type": "integer"
                  },
                  "lastBackup": {
                    "description": "The name of the newest complete backup.",
                    "type": "string"
                  },
                  "lastFailover": {
                    "description": "When the primary last changed.",
                    "type": "string"
                  },
                  "observedGeneration": {
                    "description": "The metadata.generation that this status describes, or -1 until the operator has seen the object.",
                    "type": "integer"
                  },
                  "primary": {
                    "description": "The pod of the primary. For a Redis Cluster, the pods of all primaries, separated by commas.",
                    "type": "string"
                  },
                  "ready": {
                    "description": "The number of ready servers and the desired number, such as 2/3.",
                    "type": "string"
                  },
                  "selector": {
                    "description": "The label selector of the pods, for kubectl scale.",
                    "type": "string"
                  },
                  "servers": {
                    "description": "The number of server pods in each shard, for kubectl scale.",
                    "minimum": 0,
                    "type": "integer"
                  },
                  "shards": {
                    "description": "The number of shards that own slots.",
                    "maximum": 65535,
                    "minimum": 0,
                    "type": "integer"
                  },
                  "version": {
                    "description": "The version of the servers. During an upgrade, all their versions, separated by commas.",
                    "type": "string"
                  }
                },
                "type": "object"
              }
            },
            "required": [],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "shards must be 1 or at least 3, because two shards have no majority after a failure",
                "rule": "!has(self.spec.shards) || self.spec.shards != 2"
              },
              {
                "message": "replicaOf needs standby in a group with shards",
                "rule": "!has(self.spec.shards) || self.spec.shards < 2 || !has(self.spec.replicaOf) || !has(self.spec.replicaOf.standby) || self.spec.replicaOf.standby"
              },
              {
                "message": "replicaOf and restore are mutually exclusive",
                "rule": "!(has(self.spec.replicaOf) && has(self.spec.restore))"
              },
              {
                "message": "replicaOf and activeActive are mutually exclusive",
                "rule": "!(has(self.spec.replicaOf) && has(self.spec.activeActive))"
              },
              {
                "message": "backup needs either a store or a persistentVolumeClaim",
                "rule": "!has(self.spec.backup) || has(self.spec.backup.store) != (has(self.spec.backup.persistentVolumeClaim) || has(self.spec.backup.claim))"
              },
              {
                "message": "restore needs either a store or a persistentVolumeClaim",
                "rule": "!has(self.spec.restore) || has(self.spec.restore.store) != (has(self.spec.restore.persistentVolumeClaim) || has(self.spec.restore.claim))"
              },
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              },
              {
                "message": "shards cannot be changed between 1 and several; create a new group and migrate the data",
                "rule": "(has(self.spec.shards) && self.spec.shards > 1) == (has(oldSelf.spec.shards) && oldSelf.spec.shards > 1)"
              },
              {
                "message": "replicaOf.standby cannot be changed",
                "rule": "!has(self.spec.replicaOf) || !has(oldSelf.spec.replicaOf) || (has(self.spec.shards) && self.spec.shards > 1) || (has(self.spec.replicaOf.standby) && self.spec.replicaOf.standby) == (has(oldSelf.spec.replicaOf.standby) && oldSelf.spec.replicaOf.standby)"
              },
              {
                "message": "replicaOf cannot be added to an existing group without standby: true",
                "rule": "!has(self.spec.replicaOf) || has(oldSelf.spec.replicaOf) || (has(self.spec.shards) && self.spec.shards > 1) || (has(self.spec.replicaOf.standby) && self.spec.replicaOf.standby)"
              },
              {
                "message": "activeActive.region cannot be changed",
                "rule": "!(has(self.spec.activeActive) && has(self.spec.activeActive.region)) || !(has(oldSelf.spec.activeActive) && has(oldSelf.spec.activeActive.region)) || (self.spec.activeActive.region) == (oldSelf.spec.activeActive.region)"
              },
              {
                "message": "restore cannot be added to an existing group; create a new group",
                "rule": "!(has(self.spec.restore)) || (has(oldSelf.spec.restore))"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "scale": {
            "labelSelectorPath": ".status.selector",
            "specReplicasPath": ".spec.servers",
            "statusReplicasPath": ".status.servers"
          },
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"auth.secretPath\":\"phased\",\"bootstrapNode\":\"immutable\",\"redis.affinity\":\"rolling\",\"redis.command\":\"live\",\"redis.containerSecurityContext\":\"rolling\",\"redis.customCommandRenames\":\"rolling\",\"redis.customConfig\":\"live\",\"redis.disablePodDisruptionBudget\":\"ignored\",\"redis.dnsPolicy\":\"rolling\",\"redis.exporter\":\"rolling\",\"redis.extraContainers\":\"rolling\",\"redis.extraVolumeMounts\":\"rolling\",\"redis.extraVolumes\":\"rolling\",\"redis.hostNetwork\":\"rolling\",\"redis.image\":\"rolling\",\"redis.imagePullPolicy\":\"rolling\",\"redis.imagePullSecrets\":\"rolling\",\"redis.initContainers\":\"rolling\",\"redis.nodeSelector\":\"rolling\",\"redis.podAnnotations\":\"rolling\",\"redis.port\":\"immutable\",\"redis.priorityClassName\":\"rolling\",\"redis.replicas\":\"live\",\"redis.resources\":\"rolling\",\"redis.securityContext\":\"rolling\",\"redis.serviceAccountName\":\"rolling\",\"redis.serviceAnnotations\":\"live\",\"redis.storage.emptyDir\":\"rolling\",\"redis.storage.keepAfterDeletion\":\"ignored\",\"redis.storage.persistentVolumeClaim\":\"phased\",\"redis.storage.persistentVolumeClaim.metadata.name\":\"immutable\",\"redis.storage.persistentVolumeClaim.spec.resources\":\"live\",\"redis.terminationGracePeriod\":\"rolling\",\"redis.tolerations\":\"rolling\",\"redis.topologySpreadConstraints\":\"rolling\",\"sentinel.affinity\":\"rolling\",\"sentinel.command\":\"live\",\"sentinel.containerSecurityContext\":\"rolling\",\"sentinel.customConfig\":\"live\",\"sentinel.disablePodDisruptionBudget\":\"ignored\",\"sentinel.dnsPolicy\":\"rolling\",\"sentinel.exporter\":\"rolling\",\"sentinel.extraContainers\":\"rolling\",\"sentinel.extraVolumeMounts\":\"rolling\",\"sentinel.extraVolumes\":\"rolling\",\"sentinel.hostNetwork\":\"rolling\",\"sentinel.image\":\"ignored\",\"sentinel.imagePullPolicy\":\"ignored\",\"sentinel.imagePullSecrets\":\"rolling\",\"sentinel.initContainers\":\"rolling\",\"sentinel.nodeSelector\":\"rolling\",\"sentinel.priorityClassName\":\"rolling\",\"sentinel.replicas\":\"live\",\"sentinel.resources\":\"rolling\",\"sentinel.securityContext\":\"rolling\",\"sentinel.serviceAccountName\":\"rolling\",\"sentinel.tolerations\":\"rolling\",\"sentinel.topologySpreadConstraints\":\"rolling\",\"tls\":\"phased\",\"tls.authClients\":\"live\",\"tls.certificateSecret\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redisfailovers.databases.spotahome.com"
  },
  "spec": {
    "group": "databases.spotahome.com",
    "names": {
      "kind": "RedisFailover",
      "listKind": "RedisFailoverList",
      "plural": "redisfailovers",
      "shortNames": [
        "rf"
      ],
      "singular": "redisfailover"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".metadata.name",
            "name": "NAME",
            "type": "string"
          },
          {
            "jsonPath": ".spec.redis.replicas",
            "name": "REDIS",
            "type": "integer"
          },
          {
            "jsonPath": ".spec.sentinel.replicas",
            "name": "SENTINELS",
            "type": "integer"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "AGE",
            "type": "date"
          }
        ],
        "name": "v1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "default": {},
                "description": "A primary, its replicas and their sentinels.",
                "properties": {
                  "bootstrapNode": {
                    "description": "An external server to replicate from. Change class: immutable.",
                    "properties": {},
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "redis": {
                    "description": "The servers.",
                    "properties": {
                      "customConfig": {
                        "description": "Configuration settings, as a map or a list of lines. Change class: live.",
                        "x-kubernetes-preserve-unknown-fields": true
                      },
                      "port": {
                        "description": "The port of the servers. Change class: immutable.",
                        "x-kubernetes-int-or-string": true
                      },
                      "replicas": {
                        "description": "The number of instances. Change class: live.",
                        "x-kubernetes-int-or-string": true
                      }
                    },
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "sentinel": {
                    "description": "The sentinels.",
                    "properties": {
                      "customConfig": {
                        "description": "Configuration settings, as a map or a list of lines. Change class: live.",
                        "x-kubernetes-preserve-unknown-fields": true
                      },
                      "replicas": {
                        "description": "The number of instances. Change class: live.",
                        "x-kubernetes-int-or-string": true
                      }
                    },
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  }
                },
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              },
              {
                "message": "bootstrapNode cannot be added to an existing group; create a new group",
                "rule": "!(has(self.spec.bootstrapNode)) || (has(oldSelf.spec.bootstrapNode))"
              },
              {
                "message": "redis.port cannot be changed, because all servers of a group use the same port",
                "rule": "(has(self.spec.redis) && has(self.spec.redis.port) ? int(self.spec.redis.port) : 6379) == (has(oldSelf.spec.redis) && has(oldSelf.spec.redis.port) ? int(oldSelf.spec.redis.port) : 6379)"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"TLS\":\"phased\",\"acl\":\"rolling\",\"affinity\":\"rolling\",\"env\":\"rolling\",\"imagePullSecrets\":\"rolling\",\"initContainer\":\"rolling\",\"kubernetesConfig.ignoreAnnotations\":\"rolling\",\"kubernetesConfig.image\":\"rolling\",\"kubernetesConfig.imagePullPolicy\":\"rolling\",\"kubernetesConfig.imagePullSecrets\":\"rolling\",\"kubernetesConfig.persistentVolumeClaimRetentionPolicy\":\"live\",\"kubernetesConfig.redisSecret\":\"phased\",\"kubernetesConfig.resources\":\"rolling\",\"kubernetesConfig.service\":\"live\",\"nodeSelector\":\"rolling\",\"pdb.enabled\":\"ignored\",\"persistenceEnabled\":\"phased\",\"podSecurityContext\":\"rolling\",\"priorityClassName\":\"rolling\",\"redisConfig\":\"live\",\"redisExporter\":\"rolling\",\"securityContext\":\"rolling\",\"serviceAccountName\":\"rolling\",\"sidecars\":\"rolling\",\"storage.keepAfterDelete\":\"ignored\",\"storage.volumeClaimTemplate\":\"phased\",\"storage.volumeClaimTemplate.spec.resources\":\"live\",\"storage.volumeMount\":\"rolling\",\"terminationGracePeriodSeconds\":\"rolling\",\"tolerations\":\"rolling\",\"topologySpreadConstraints\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redis.redis.redis.opstreelabs.in"
  },
  "spec": {
    "group": "redis.redis.opstreelabs.in",
    "names": {
      "kind": "Redis",
      "listKind": "RedisList",
      "plural": "redis",
      "shortNames": [],
      "singular": "redis"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".status.state",
            "name": "State",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1beta2",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "description": "The desired state, with the fields of OpsTree's operator.",
                "properties": {
                  "clusterSize": {
                    "description": "The number of servers. For a cluster, the number of leaders and of followers.",
                    "x-kubernetes-int-or-string": true
                  },
                  "kubernetesConfig": {
                    "description": "Images, resources and secrets.",
                    "properties": {
                      "image": {
                        "description": "The image. An image other than Redoubt's is replaced by the operator's. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "image"
                    ],
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  }
                },
                "required": [
                  "kubernetesConfig"
                ],
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [
              "spec"
            ],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"TLS\":\"phased\",\"acl\":\"rolling\",\"affinity\":\"rolling\",\"clusterSize\":\"live\",\"env\":\"rolling\",\"imagePullSecrets\":\"rolling\",\"initContainer\":\"rolling\",\"kubernetesConfig.ignoreAnnotations\":\"rolling\",\"kubernetesConfig.image\":\"rolling\",\"kubernetesConfig.imagePullPolicy\":\"rolling\",\"kubernetesConfig.imagePullSecrets\":\"rolling\",\"kubernetesConfig.persistentVolumeClaimRetentionPolicy\":\"live\",\"kubernetesConfig.redisSecret\":\"phased\",\"kubernetesConfig.resources\":\"rolling\",\"kubernetesConfig.service\":\"live\",\"nodeSelector\":\"rolling\",\"pdb.enabled\":\"ignored\",\"persistenceEnabled\":\"phased\",\"podSecurityContext\":\"rolling\",\"priorityClassName\":\"rolling\",\"redisConfig\":\"live\",\"redisExporter\":\"rolling\",\"securityContext\":\"rolling\",\"sentinel.additionalSentinelConfig\":\"live\",\"sentinel.affinity\":\"rolling\",\"sentinel.announceHostnames\":\"ignored\",\"sentinel.downAfterMilliseconds\":\"live\",\"sentinel.failoverTimeout\":\"live\",\"sentinel.image\":\"ignored\",\"sentinel.imagePullPolicy\":\"ignored\",\"sentinel.imagePullSecrets\":\"rolling\",\"sentinel.nodeSelector\":\"rolling\",\"sentinel.parallelSyncs\":\"live\",\"sentinel.pdb.enabled\":\"ignored\",\"sentinel.podSecurityContext\":\"rolling\",\"sentinel.priorityClassName\":\"rolling\",\"sentinel.quorum\":\"ignored\",\"sentinel.redisSecret\":\"rolling\",\"sentinel.resolveHostnames\":\"ignored\",\"sentinel.resources\":\"rolling\",\"sentinel.securityContext\":\"rolling\",\"sentinel.serviceAccountName\":\"rolling\",\"sentinel.size\":\"live\",\"sentinel.terminationGracePeriodSeconds\":\"rolling\",\"sentinel.tolerations\":\"rolling\",\"sentinel.topologySpreadConstraints\":\"rolling\",\"serviceAccountName\":\"rolling\",\"sidecars\":\"rolling\",\"storage.keepAfterDelete\":\"ignored\",\"storage.volumeClaimTemplate\":\"phased\",\"storage.volumeClaimTemplate.spec.resources\":\"live\",\"storage.volumeMount\":\"rolling\",\"terminationGracePeriodSeconds\":\"rolling\",\"tolerations\":\"rolling\",\"topologySpreadConstraints\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redisreplications.redis.redis.opstreelabs.in"
  },
  "spec": {
    "group": "redis.redis.opstreelabs.in",
    "names": {
      "kind": "RedisReplication",
      "listKind": "RedisReplicationList",
      "plural": "redisreplications",
      "shortNames": [],
      "singular": "redisreplication"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".status.masterNode",
            "name": "Master",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1beta2",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "description": "The desired state, with the fields of OpsTree's operator.",
                "properties": {
                  "clusterSize": {
                    "description": "The number of servers. For a cluster, the number of leaders and of followers. Change class: live.",
                    "x-kubernetes-int-or-string": true
                  },
                  "kubernetesConfig": {
                    "description": "Images, resources and secrets.",
                    "properties": {
                      "image": {
                        "description": "The image. An image other than Redoubt's is replaced by the operator's. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "image"
                    ],
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  }
                },
                "required": [
                  "clusterSize",
                  "kubernetesConfig"
                ],
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [
              "spec"
            ],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"TLS\":\"ignored\",\"affinity\":\"rolling\",\"clusterSize\":\"live\",\"env\":\"rolling\",\"imagePullSecrets\":\"rolling\",\"initContainer\":\"rolling\",\"kubernetesConfig.image\":\"ignored\",\"kubernetesConfig.imagePullPolicy\":\"ignored\",\"kubernetesConfig.imagePullSecrets\":\"rolling\",\"kubernetesConfig.redisSecret\":\"rolling\",\"kubernetesConfig.resources\":\"rolling\",\"nodeSelector\":\"rolling\",\"pdb.enabled\":\"ignored\",\"podSecurityContext\":\"rolling\",\"priorityClassName\":\"rolling\",\"redisSentinelConfig.additionalSentinelConfig\":\"live\",\"redisSentinelConfig.announceHostnames\":\"ignored\",\"redisSentinelConfig.downAfterMilliseconds\":\"live\",\"redisSentinelConfig.failoverTimeout\":\"live\",\"redisSentinelConfig.masterGroupName\":\"immutable\",\"redisSentinelConfig.parallelSyncs\":\"live\",\"redisSentinelConfig.quorum\":\"ignored\",\"redisSentinelConfig.redisPort\":\"ignored\",\"redisSentinelConfig.redisReplicationName\":\"rolling\",\"redisSentinelConfig.redisReplicationPassword\":\"ignored\",\"redisSentinelConfig.resolveHostnames\":\"ignored\",\"securityContext\":\"rolling\",\"serviceAccountName\":\"rolling\",\"sidecars\":\"rolling\",\"terminationGracePeriodSeconds\":\"rolling\",\"tolerations\":\"rolling\",\"topologySpreadConstraints\":\"rolling\",\"volumeMount\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redissentinels.redis.redis.opstreelabs.in"
  },
  "spec": {
    "group": "redis.redis.opstreelabs.in",
    "names": {
      "kind": "RedisSentinel",
      "listKind": "RedisSentinelList",
      "plural": "redissentinels",
      "shortNames": [],
      "singular": "redissentinel"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1beta2",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "description": "The desired state, with the fields of OpsTree's operator.",
                "properties": {
                  "clusterSize": {
                    "description": "The number of servers. For a cluster, the number of leaders and of followers. Change class: live.",
                    "x-kubernetes-int-or-string": true
                  },
                  "kubernetesConfig": {
                    "description": "Images, resources and secrets.",
                    "properties": {
                      "image": {
                        "description": "The image. An image other than Redoubt's is replaced by the operator's. Change class: ignored.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "image"
                    ],
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  }
                },
                "required": [
                  "clusterSize",
                  "kubernetesConfig"
                ],
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [
              "spec"
            ],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"TLS\":\"phased\",\"acl\":\"rolling\",\"clusterSize\":\"live\",\"clusterVersion\":\"ignored\",\"env\":\"rolling\",\"hostNetwork\":\"rolling\",\"initContainer\":\"rolling\",\"kubernetesConfig.ignoreAnnotations\":\"rolling\",\"kubernetesConfig.image\":\"rolling\",\"kubernetesConfig.imagePullPolicy\":\"rolling\",\"kubernetesConfig.imagePullSecrets\":\"rolling\",\"kubernetesConfig.persistentVolumeClaimRetentionPolicy\":\"live\",\"kubernetesConfig.redisSecret\":\"phased\",\"kubernetesConfig.resources\":\"rolling\",\"kubernetesConfig.service\":\"live\",\"persistenceEnabled\":\"phased\",\"podSecurityContext\":\"rolling\",\"port\":\"immutable\",\"priorityClassName\":\"rolling\",\"redisConfig\":\"live\",\"redisExporter\":\"rolling\",\"redisFollower.affinity\":\"rolling\",\"redisFollower.imagePullSecrets\":\"rolling\",\"redisFollower.nodeSelector\":\"rolling\",\"redisFollower.pdb.enabled\":\"ignored\",\"redisFollower.priorityClassName\":\"rolling\",\"redisFollower.redisConfig\":\"live\",\"redisFollower.replicas\":\"live\",\"redisFollower.resources\":\"rolling\",\"redisFollower.securityContext\":\"rolling\",\"redisFollower.serviceAccountName\":\"rolling\",\"redisFollower.terminationGracePeriodSeconds\":\"rolling\",\"redisFollower.tolerations\":\"rolling\",\"redisFollower.topologySpreadConstraints\":\"rolling\",\"redisLeader.affinity\":\"rolling\",\"redisLeader.imagePullSecrets\":\"rolling\",\"redisLeader.nodeSelector\":\"rolling\",\"redisLeader.pdb.enabled\":\"ignored\",\"redisLeader.priorityClassName\":\"rolling\",\"redisLeader.redisConfig\":\"live\",\"redisLeader.replicas\":\"live\",\"redisLeader.resources\":\"rolling\",\"redisLeader.securityContext\":\"rolling\",\"redisLeader.serviceAccountName\":\"rolling\",\"redisLeader.terminationGracePeriodSeconds\":\"rolling\",\"redisLeader.tolerations\":\"rolling\",\"redisLeader.topologySpreadConstraints\":\"rolling\",\"resources\":\"rolling\",\"serviceAccountName\":\"rolling\",\"sidecars\":\"rolling\",\"storage.keepAfterDelete\":\"ignored\",\"storage.nodeConfVolume\":\"ignored\",\"storage.nodeConfVolumeClaimTemplate\":\"ignored\",\"storage.volumeClaimTemplate\":\"phased\",\"storage.volumeClaimTemplate.spec.resources\":\"live\",\"storage.volumeMount\":\"rolling\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redisclusters.redis.redis.opstreelabs.in"
  },
  "spec": {
    "group": "redis.redis.opstreelabs.in",
    "names": {
      "kind": "RedisCluster",
      "listKind": "RedisClusterList",
      "plural": "redisclusters",
      "shortNames": [],
      "singular": "rediscluster"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".spec.clusterSize",
            "name": "ClusterSize",
            "type": "integer"
          },
          {
            "jsonPath": ".status.readyLeaderReplicas",
            "name": "ReadyLeaderReplicas",
            "type": "integer"
          },
          {
            "jsonPath": ".status.readyFollowerReplicas",
            "name": "ReadyFollowerReplicas",
            "type": "integer"
          },
          {
            "jsonPath": ".status.state",
            "name": "State",
            "priority": 1,
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "priority": 1,
            "type": "date"
          },
          {
            "jsonPath": ".status.reason",
            "name": "Reason",
            "priority": 1,
            "type": "string"
          }
        ],
        "name": "v1beta2",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "description": "The desired state, with the fields of OpsTree's operator.",
                "properties": {
                  "clusterSize": {
                    "description": "The number of servers. For a cluster, the number of leaders and of followers. Change class: live.",
                    "x-kubernetes-int-or-string": true
                  },
                  "kubernetesConfig": {
                    "description": "Images, resources and secrets.",
                    "properties": {
                      "image": {
                        "description": "The image. An image other than Redoubt's is replaced by the operator's. Change class: rolling.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "image"
                    ],
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true
                  },
                  "port": {
                    "description": "The port of the servers. Change class: immutable.",
                    "x-kubernetes-int-or-string": true
                  }
                },
                "required": [
                  "clusterSize",
                  "kubernetesConfig"
                ],
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [
              "spec"
            ],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              },
              {
                "message": "port cannot be changed, because all servers of a group use the same port",
                "rule": "(has(self.spec.port) ? int(self.spec.port) : 6379) == (has(oldSelf.spec.port) ? int(oldSelf.spec.port) : 6379)"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"certificates.apiCertificateSecretName\":\"ignored\",\"certificates.cmCertificateSecretName\":\"ignored\",\"certificates.metricsExporterCertificateSecretName\":\"ignored\",\"clusterCredentialSecretName\":\"ignored\",\"clusterCredentialSecretRole\":\"ignored\",\"clusterCredentialSecretType\":\"ignored\",\"dataInternodeEncryption\":\"ignored\",\"encryptPkeys\":\"ignored\",\"ldap\":\"ignored\",\"licenseSecretName\":\"ignored\",\"nodeSelector\":\"rolling\",\"nodes\":\"ignored\",\"persistentSpec.enabled\":\"phased\",\"persistentSpec.storageClassName\":\"phased\",\"persistentSpec.volumeSize\":\"live\",\"podAnnotations\":\"rolling\",\"podTolerations\":\"rolling\",\"priorityClassName\":\"rolling\",\"pullSecrets\":\"rolling\",\"redisEnterpriseNodeResources\":\"ignored\",\"redisOnFlashSpec\":\"rolling\",\"servicesRiggerSpec.databaseServiceType\":\"live\",\"uiServiceType\":\"ignored\",\"vaultCASecret\":\"ignored\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redisenterpriseclusters.app.redislabs.com"
  },
  "spec": {
    "group": "app.redislabs.com",
    "names": {
      "kind": "RedisEnterpriseCluster",
      "listKind": "RedisEnterpriseClusterList",
      "plural": "redisenterpriseclusters",
      "shortNames": [
        "rec"
      ],
      "singular": "redisenterprisecluster"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".spec.nodes",
            "name": "Nodes",
            "type": "string"
          },
          {
            "jsonPath": ".status.state",
            "name": "State",
            "type": "string"
          },
          {
            "jsonPath": ".status.specStatus",
            "name": "Spec Status",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "default": {},
                "description": "Volume and scheduling settings for the databases in this namespace.",
                "properties": {
                  "nodes": {
                    "description": "The number of Redis Enterprise nodes. Ignored: each database has its own pods. Change class: ignored.",
                    "x-kubernetes-int-or-string": true
                  }
                },
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      },
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".spec.nodes",
            "name": "Nodes",
            "type": "string"
          },
          {
            "jsonPath": ".status.state",
            "name": "State",
            "type": "string"
          },
          {
            "jsonPath": ".status.specStatus",
            "name": "Spec Status",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1alpha1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "default": {},
                "description": "Volume and scheduling settings for the databases in this namespace.",
                "properties": {
                  "nodes": {
                    "description": "The number of Redis Enterprise nodes. Ignored: each database has its own pods. Change class: ignored.",
                    "x-kubernetes-int-or-string": true
                  }
                },
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              }
            ]
          }
        },
        "served": true,
        "storage": false,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "annotations": {
      "redoubt.io/field-classes": "{\"dataInternodeEncryption\":\"ignored\",\"databasePort\":\"immutable\",\"databaseSecretName\":\"rolling\",\"databaseServicePort\":\"ignored\",\"defaultUser\":\"ignored\",\"evictionPolicy\":\"live\",\"isRof\":\"rolling\",\"memorySize\":\"rolling\",\"modulesList\":\"ignored\",\"ossCluster\":\"live\",\"persistence\":\"live\",\"redisEnterpriseCluster.name\":\"rolling\",\"replication\":\"rolling\",\"resp3\":\"ignored\",\"rofRamSize\":\"rolling\",\"shardCount\":\"rolling\",\"tlsMode\":\"phased\",\"type\":\"ignored\"}"
    },
    "labels": {
      "app.kubernetes.io/part-of": "redoubt"
    },
    "name": "redisenterprisedatabases.app.redislabs.com"
  },
  "spec": {
    "group": "app.redislabs.com",
    "names": {
      "kind": "RedisEnterpriseDatabase",
      "listKind": "RedisEnterpriseDatabaseList",
      "plural": "redisenterprisedatabases",
      "shortNames": [
        "redb"
      ],
      "singular": "redisenterprisedatabase"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".status.version",
            "name": "Version",
            "type": "string"
          },
          {
            "jsonPath": ".status.internalEndpoints[*].port",
            "name": "Port",
            "type": "string"
          },
          {
            "jsonPath": ".status.redisEnterpriseCluster",
            "name": "Cluster",
            "type": "string"
          },
          {
            "jsonPath": ".status.shardStatuses.active",
            "name": "Shards",
            "type": "string"
          },
          {
            "jsonPath": ".status.status",
            "name": "Status",
            "type": "string"
          },
          {
            "jsonPath": ".status.specStatus",
            "name": "Spec Status",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1alpha1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A highly available group of Redoubt servers, or a part of its configuration.",
            "properties": {
              "apiVersion": {
                "type": "string"
              },
              "kind": {
                "type": "string"
              },
              "metadata": {
                "type": "object"
              },
              "spec": {
                "default": {},
                "description": "A database with a single endpoint for all its shards.",
                "properties": {
                  "databasePort": {
                    "description": "The port of the servers. Change class: immutable.",
                    "x-kubernetes-int-or-string": true
                  },
                  "memorySize": {
                    "description": "The memory of all shards and their replicas, such as 10GB. Change class: rolling.",
                    "type": "string"
                  },
                  "ossCluster": {
                    "description": "Enables the Redis Cluster API. Change class: live.",
                    "type": "boolean"
                  },
                  "persistence": {
                    "description": "The persistence policy. Change class: live.",
                    "enum": [
                      "disabled",
                      "aofEverySecond",
                      "aofAlways",
                      "snapshotEvery1Hour",
                      "snapshotEvery6Hour",
                      "snapshotEvery12Hour"
                    ],
                    "type": "string"
                  },
                  "shardCount": {
                    "description": "The number of shards. Change class: rolling.",
                    "x-kubernetes-int-or-string": true
                  },
                  "tlsMode": {
                    "description": "Whether connections are encrypted. Change class: phased.",
                    "enum": [
                      "disabled",
                      "enabled",
                      "replica_ssl"
                    ],
                    "type": "string"
                  }
                },
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              },
              "status": {
                "default": {
                  "observedGeneration": -1
                },
                "description": "The observed state.",
                "properties": {},
                "type": "object",
                "x-kubernetes-preserve-unknown-fields": true
              }
            },
            "required": [],
            "type": "object",
            "x-kubernetes-validations": [
              {
                "message": "the name must not be longer than 48 characters",
                "rule": "size(self.metadata.name) <= 48"
              },
              {
                "message": "shardCount and ossCluster cannot change a database between 1 shard and several; create a new database",
                "rule": "(has(self.spec.shardCount) && int(self.spec.shardCount) > 1 || has(self.spec.ossCluster) && self.spec.ossCluster) == (has(oldSelf.spec.shardCount) && int(oldSelf.spec.shardCount) > 1 || has(oldSelf.spec.ossCluster) && oldSelf.spec.ossCluster)"
              },
              {
                "message": "databasePort cannot be changed, because all servers of a group use the same port",
                "rule": "(has(self.spec.databasePort) ? int(self.spec.databasePort) : 6379) == (has(oldSelf.spec.databasePort) ? int(oldSelf.spec.databasePort) : 6379)"
              }
            ]
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "status": {}
        }
      }
    ]
  }
}
