#!/bin/sh
# Stands in for kubectl, with the pods that restart.rs describes. The first eviction is refused.
shift 2
case "$1 $2" in
    'get statefulsets') echo node ;;
    'get statefulset') echo 2,2,new,3,3 ;;
    'get pod')
        head -n 1 "$3"
        if [ "$(wc -l < "$3")" -gt 1 ]; then
            sed -i 1d "$3"
            if [ "$(wc -l < "$3")" -eq 1 ]; then echo "ready $3" >> events; fi
        fi
        ;;
    'delete pod') cp replacement "$3" && echo "delete $3" >> events ;;
    'create --raw')
        cat > /dev/null
        if [ ! -e refused ]; then
            : > refused
            echo 'Error from server (TooManyRequests): Cannot evict pod' >&2
            exit 1
        fi
        pod=$(basename "$(dirname "$3")")
        cp replacement "$pod" && echo "evict $pod" >> events
        ;;
    *) exit 2 ;;
esac
