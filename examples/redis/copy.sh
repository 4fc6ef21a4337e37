#!/bin/bash
# Runs and checks one copy, which has a Redis and a Sentinel. The Sentinels elect the primary.
set -u
cd /data || exit
self=$PORTOLAN_COPY_NAME
others=()
for copy in db-1 db-2 db-3; do [ $copy = "$self" ] || others+=("$copy"); done

sentinel() { timeout 3 redis-cli -h "$1" -p 26379 sentinel "${@:2}" 2>/dev/null; } # HOST COMMAND...
elected() { sentinel localhost get-master-addr-by-name db | grep '^db-'; }

# Prints the winner of the latest election that this copy has stored, or that another one reports.
latest_primary() {
    {
        echo '0 db-1'
        awk '$2 == "monitor" { name = $4 } $2 == "config-epoch" { print $4, name }' sentinel.conf
        for copy in "${others[@]}"; do
            sentinel "$copy" master db | paste - - | awk '$1 == "ip" { name = $2 } $1 == "config-epoch" { print $2, name }'
        done
    } | sort -n | tail -n 1 | cut -d' ' -f2
}

others_are_empty() {
    for copy in "${others[@]}"; do
        info=$(timeout 3 redis-cli -h "$copy" info persistence keyspace)
        [[ $info = *$'\nloading:0'* && $info != *:keys=* ]] || return 1
    done
}

start() {
    trap 'kill $(jobs -p); wait' EXIT
    trap 'exit 0' TERM
    umask 077
    touch sentinel.conf
    # A backup has the files of a replica. The copy that gets them starts first, and has to become the primary.
    if [ -e .portolan-restored ]; then
        printf 'sentinel %s\n' "monitor db $self 6379 2" "config-epoch db $EPOCHSECONDS" "current-epoch $EPOCHSECONDS" >sentinel.conf
        rm .portolan-restored
    fi
    # A primary without data would erase the data of its replicas.
    until primary=$(latest_primary); [[ $primary != "$self" || -d appendonlydir ]] || others_are_empty; do sleep 1; done

    password=${REDISCLI_AUTH//\\/\\\\}
    password=\"${password//\"/\\\"}\"
    cat >/tmp/redis.conf <<END
appendonly yes
requirepass $password
masterauth $password
replica-announce-ip $self
min-replicas-to-write 1
min-replicas-max-lag 5
repl-diskless-sync-delay 0
END
    [ "$primary" = "$self" ] || echo "replicaof $primary 6379" >>/tmp/redis.conf

    # Sentinel stores its state in this file. With a fixed id, a refilled copy doesn't count as a fourth voter.
    cat >sentinel.new <<END
requirepass $password
sentinel myid $(printf %040d "$PORTOLAN_COPY")
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel announce-ip $self
$(grep -E '^sentinel (monitor|known-|[a-z]+-epoch)' sentinel.conf || echo "sentinel monitor db $primary 6379 2")
sentinel auth-pass db $password
sentinel down-after-milliseconds db 5000
sentinel failover-timeout db 10000
END
    sync sentinel.new && mv sentinel.new sentinel.conf || exit
    redis-server /tmp/redis.conf &
    redis-server sentinel.conf --sentinel &
    wait -n
}

# Writes wait during the handover, because the new primary would not get them.
hand_over() {
    trap 'redis-cli client unpause' EXIT
    until redis-cli client pause 30000 write && [[ $(sentinel localhost failover db) =~ ^(OK|INPROG) ]]; do
        redis-cli client unpause
        sleep 1
    done
    until primary=$(elected) && [ "$primary" != "$self" ]; do sleep 0.1; done
    redis-cli replicaof "$primary" 6379
}

case $1 in
    start) start ;;
    hand-over) hand_over ;;
    is-primary) [[ $(redis-cli role) = master* && $(elected) = "$self" ]] ;;
    is-healthy) [[ $(redis-cli info replication) =~ role:master|master_link_status:up && $(sentinel localhost ckquorum db) = OK* ]] ;;
esac
