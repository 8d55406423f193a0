# What Quorate knows about the releases of etcd and Kubernetes.

# When this file was last compared with its sources, in Unix time: 2026-12-31.
updated: 1798675200

# The minor versions of etcd. An upgrade to the next one is refused below the patch release
# `upgrade_requires`, and gets a warning below `upgrade_recommends`.
etcd:
  # https://etcd.io/blog/2026/june-patch-release/
  - {newest: 3.4.45, is_supported: false}
  # Before 24, promoted learners can lose their vote (etcd issues 19557 and 20793). Before 32,
  # removed members can come back (pull requests 20995 and 21889).
  - {newest: 3.5.36, is_supported: true, upgrade_requires: 24, upgrade_recommends: 32}
  # https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/ requires 11, but kubeadm upgrades from 8.
  - {newest: 3.6.17, is_supported: true, upgrade_recommends: 11}
  - {newest: 3.7.4, is_supported: true}

# Data corruption and bypasses of authorization in supported minor versions. A release counts as
# affected if `fixed`, which is from etcd's changelogs, has a later patch of its minor version.
advisories:
  - summary: A crash under load can leave members with inconsistent data
    source: https://github.com/etcd-io/etcd/issues/13766
    fixed: [3.5.3]
    is_refused: true
  - summary: A crash during defragmentation can leave revisions inconsistent
    source: https://github.com/etcd-io/etcd/pull/14733
    fixed: [3.5.6]
  - summary: A write transaction can be applied partially
    source: https://github.com/etcd-io/etcd/pull/18799
    fixed: [3.5.17]
  - summary: Defragmentation during a Raft snapshot can corrupt data
    source: https://github.com/etcd-io/etcd/issues/20271
    fixed: [3.5.23, 3.6.5]
  - summary: Several APIs skip authorization (CVE-2026-33413)
    source: https://github.com/etcd-io/etcd/security/advisories/GHSA-q8m4-xhhv-38mg
    fixed: [3.5.28, 3.6.9]
  - summary: Nested transactions bypass authorization (CVE-2026-33343)
    source: https://github.com/etcd-io/etcd/security/advisories/GHSA-rfx7-8w68-q57q
    fixed: [3.5.28, 3.6.9]
  - summary: With listen-client-http-urls, revoked certificates are accepted
    source: https://github.com/etcd-io/etcd/security/advisories/GHSA-3wh4-j44w-pg92
    fixed: [3.5.32, 3.6.13]
  - summary: Watches bypass authorization
    source: https://github.com/etcd-io/etcd/security/advisories/GHSA-xg4h-6gfc-h4m8
    fixed: [3.5.33, 3.6.14, 3.7.1]
  - summary: A power loss after receiving a snapshot can stop a member
    source: https://github.com/etcd-io/etcd/pull/22314
    fixed: [3.5.35, 3.6.15, 3.7.2]
  - summary: force-new-cluster can leave a member unable to start
    source: https://github.com/etcd-io/etcd/pull/22686
    fixed: [3.5.36, 3.6.17, 3.7.4]

# The same for the supported minor versions of containerd. `fixed` has the first releases whose
# source has the fix.
containerd_advisories:
  # From kernel 7.0.0-41, PostgreSQL then hangs. The fix is in contrib/apparmor/template.go.
  - summary: On Ubuntu 26.04, AppArmor denies signals within a container
    source: https://github.com/containerd/containerd/issues/14485
    fixed: [2.0.15, 2.3.8, 2.4.3]

# kubeadm's default etcd image tag, by Kubernetes minor version and first patch. From
# `SupportedEtcdVersion` in cmd/kubeadm/app/constants/constants.go and the releases' image lists. For
# some backports, the patch is the first that was released after the merge.
kubernetes:
  29: {0: 3.5.10-0, 3: 3.5.12-0, 9: 3.5.15-0, 11: 3.5.16-0}
  30: {0: 3.5.12-0, 5: 3.5.15-0}
  31: {0: 3.5.15-0, 14: 3.5.24-0}
  32: {0: 3.5.16-0, 10: 3.5.24-0}
  33: {0: 3.5.21-0, 6: 3.5.24-0}
  34: {0: 3.6.4-0, 2: 3.6.5-0}
  35: {0: 3.6.6-0}
  36: {0: 3.6.8-0}
  37: {0: 3.7.0-0}

# The etcd image tag for a later Kubernetes, whose default is unknown. It must have no advisory.
later_kubernetes: 3.7.4-0

# The oldest external etcd that kubeadm accepts, by Kubernetes minor version and first patch. From
# `MinExternalEtcdVersion` in the same file. Only confirmed values are listed, so some patch
# releases need a later etcd than this says. kubeadm then reports that during the apply.
external_etcd:
  29: {0: 3.4.13}
  31: {0: 3.5.11}
  34: {3: 3.5.24}

# The last day on which a minor version of Kubernetes is scheduled to get fixes.
# https://kubernetes.io/releases/patch-releases/
kubernetes_support:
  29: "2025-02-28"
  30: "2025-06-28"
  31: "2025-10-28"
  32: "2026-02-28"
  33: "2026-06-28"
  34: "2026-10-27"
  35: "2027-02-28"
  36: "2027-06-28"
  37: "2027-10-28"

# The same for containerd, from its RELEASES.md. Where that names only a month, this is its end.
containerd_support:
  1: {6: "2025-08-23", 7: "2026-09-30"}
  2: {0: "2027-03-31", 1: "2026-07-03", 2: "2026-11-06", 3: "2028-04-30", 4: "2027-05-16"}
