#!/bin/sh
# Stands in for Flannel's CNI plugin. Like it, this gives `bridge` the subnet that flanneld has
# leased, and keeps that configuration for the deletion. (flannel-io/cni-plugin, README.md)
# shellcheck disable=SC1091
set -eu
saved=/var/lib/cni/flannel/${CNI_CONTAINERID:-}
bridge=${0%/*}/bridge
case $CNI_COMMAND in
  ADD)
    . /run/flannel/subnet.env
    mkdir -p "${saved%/*}"
    cat > "$saved" <<X
{"cniVersion": "1.0.0", "name": "cbr0", "type": "bridge", "mtu": $FLANNEL_MTU,
 "hairpinMode": true, "isGateway": true, "isDefaultGateway": true,
 "ipam": {"type": "host-local", "ranges": [[{"subnet": "${FLANNEL_SUBNET%.*}.0/${FLANNEL_SUBNET#*/}"}]],
          "routes": [{"dst": "$FLANNEL_NETWORK"}]}}
X
    exec "$bridge" < "$saved" ;;
  DEL)
    [ -e "$saved" ] || exit 0
    "$bridge" < "$saved"
    rm "$saved" ;;
  VERSION) exec "$bridge" ;;
esac
