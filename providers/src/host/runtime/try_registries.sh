# $1 is ctr, $2 and $3 are the directories with the current and the new settings, $4 is a file with
# containerd's proxy variables, and the rest are the registries to try.
ctr=$1 current=$2 new=$3 variables=$4
shift 4
trap 'rm -rf "$new"' EXIT
while IFS= read -r variable; do
    case $variable in [A-Za-z]*=*) export "${variable?}" ;; esac
done <"$variables"

# Fetches only the manifest of image $2, with the settings in $1, and stores nothing.
fetch() { { timeout 20 "$ctr" content fetch-object --hosts-dir "$1" "$2" >/dev/null; } 2>&1; }

images=$(timeout 20 "$ctr" --namespace=k8s.io images list --quiet 2>/dev/null)
for registry; do
    tried=0
    for image in $images; do
        case $image in *@*) continue ;; "$registry"/*) ;; *) continue ;; esac
        tried=$((tried + 1))
        [ "$tried" -le 3 ] || break
        log=$(fetch "$new" "$image") && continue
        # The image may have been preloaded, or pulled with the Secret of a pod.
        fetch "$current" "$image" >/dev/null || continue
        printf '%s\n' "$log" | tail -n 1
        echo "This host can pull $image with its current settings, but not with the new ones."
        echo "It keeps the current ones. Correct the entry \"$registry\" of \`registries\`."
        exit 1
    done
done
