# Requests to the nodes and to the API server. TLS_FLAGS is empty without TLS.
account=/var/run/secrets/kubernetes.io/serviceaccount
pods=api/v1/namespaces/$NAMESPACE/pods
claims=api/v1/namespaces/$NAMESPACE/persistentvolumeclaims
config_maps=api/v1/namespaces/$NAMESPACE/configmaps
stateful_sets=apis/apps/v1/namespaces/$NAMESPACE/statefulsets

# Prints the HTTP status, or 000. Like the kubelet's probes, it sends no secret and verifies no certificate.
probe() { # ID
    curl --silent --insecure --noproxy '*' --max-time 5 --output /dev/null --write-out '%{http_code}' \
        "http${TLS_FLAGS:+s}://$(host "$1"):7379/ready?voter"
}

# The password may change while this runs.
redis() { # ID COMMAND...
    REDISCLI_AUTH=$(tr -d '\r' </run/secrets/holdfast/password) \
        timeout 10 redis-cli -h "$(host "$1")" ${TLS_FLAGS:+--tls} $TLS_FLAGS "${@:2}" 2>&1 | tr -d '\r'
}

# Sets `answer` and `status`, and succeeds with a status of 2xx.
api() { # METHOD PATH [BODY]
    local server=$KUBERNETES_SERVICE_HOST type=json
    [[ $1 != PATCH ]] || type=merge-patch+json
    [[ $server != *:* ]] || server=[$server]
    answer=$(echo "Authorization: Bearer $(<$account/token)" |
        curl --silent --show-error --noproxy '*' --max-time 30 --cacert $account/ca.crt --header @- --request "$1" \
            --header "Content-Type: application/$type" ${3:+--data "$3"} --write-out '%{http_code}' \
            "https://$server:$KUBERNETES_SERVICE_PORT/$2?pretty=true" 2>&1)
    status=$((10#${answer: -3}))
    ((status / 100 == 2)) && return
    waiting="$1 $2: $(field 1 message | grep . || echo "$answer")"
    return 1
}

# The image has no JSON parser, but the API server prints one field a line, indented by its depth.
field() { # DEPTH NAME
    sed -n "s/^ \{$(($1 * 2))\}\"$2\": //p" <<<"$answer" | sed 's/,$//; s/^"//; s/"$//'
}
