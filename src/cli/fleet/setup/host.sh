# The functions that `cluster create USER@HOST`, `node add`, `cluster upgrade` and `cluster reboot` call on a host.
# shellcheck shell=sh
#
# Each runs in a subshell with `set -e`, and can be repeated. The exit code 75 means that the host is busy, so that the caller
# tries again. The caller shows the lines that begin with "note: ", and the last lines after a failure.

export LC_ALL=C PATH="/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin:$PATH"
# The user may have a context for another cluster here, or a Compose file with x-context.
export PORTOLAN_CONTEXT=default COMPOSE_FILE=/dev/null
unset PORTOLAN_HOST PORTOLAN_HTTP_ADDR CONSUL_HTTP_ADDR
# Ubuntu's needrestart would restart other services, such as Docker.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
umask 022
config=/etc/portolan
# This file exists from the start of `create` to its success.
creating=$config/creating

has() { command -v "$1" >/dev/null 2>&1; }
setting() { cat "$config"/*.hcl 2>/dev/null | sed -n "s/^ *$1 *= *\"\([^\"]*\)\".*/\1/p"; } # KEY
data_folder() { setting data_dir | tail -n 1 | grep . || echo /var/lib/portolan; }

# A step goes on when its connection is lost, so a repeated command has to wait for it.
alone() { # COMMAND...
    exec 9>/run/portolan-setup.lock
    flock -n 9 || exit 75
    "$@" 9>&-
}

# --- facts

is_half_installed() { dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -Eq 'half-|unpacked'; } # PACKAGE

# A cluster that has a leader or further members may be in use, however it began. A stopped agent hides both, so the caller asks the user.
is_unfinished() {
    [ -e $creating ] && [ -e $config/join.secret ] && ! portolan leader >/dev/null 2>&1 && [ "$(portolan members 2>/dev/null | wc -l)" -le 2 ]
}

# RHEL 10 has the modules for Docker's firewall rules in a separate package, and Docker doesn't start without them.
lacks_docker_modules() {
    has_modules && ! modprobe -nq xt_addrtype && ! systemctl is-active --quiet docker
}
# A host that is a container uses the modules of its machine.
has_modules() { has modprobe && [ -d "/lib/modules/$(uname -r)" ]; }

facts() {
    set +e
    exec 2>/dev/null
    echo "name=$(setting node_name | tail -n 1 | grep . || uname -n)"
    echo "system=$(sed -n 's/^PRETTY_NAME=//p' /etc/os-release | tr -d '"' | grep . || uname -s)"
    echo "processor=$(uname -m)"
    echo "kernel=$(uname -r)"
    echo "glibc=$(getconf GNU_LIBC_VERSION | cut -d' ' -f2)"
    echo "free_kib=$(df -Pk /usr /var/lib /var/tmp | awk 'NR > 1 { print $4 }' | sort -n | head -n 1)"
    [ -d /run/systemd/system ] && echo has=systemd
    grep -qw sse4_2 /proc/cpuinfo && grep -qw popcnt /proc/cpuinfo && echo has=x86-64-v2
    has dockerd && ! is_half_installed docker.io && echo has=docker
    has restic && ! is_half_installed restic && echo has=restic
    has btrfs && echo has=btrfs
    [ -e /snap/bin/docker ] && echo has=docker-snap
    ufw status | grep -q '^Status: active' && echo firewall=ufw
    systemctl is-active --quiet firewalld && echo firewall=firewalld
    if has apt-get; then
        echo manager=apt
        dpkg-query -W -f '${Status} ${Version}\n' portolan | sed -n 's/.* ok installed /installed=/p'
        is_half_installed portolan && echo has=half-installed
    elif has dnf; then
        echo manager=dnf
        lacks_docker_modules && echo lacks=docker-modules
        rpm -q --quiet portolan && rpm -q --qf 'installed=%{VERSION}\n' portolan
    fi
    for module in vxlan nf_tables wireguard; do
        [ $module = wireguard ] && has wireguard-go && continue
        [ -d /sys/module/$module ] || ! has modprobe || modprobe -nq $module || echo "lacks_module=$module"
    done
    { [ -d /sys/module/wireguard ] || has wireguard-go || { has modprobe && modprobe -nq wireguard; }; } && echo has=wireguard
    # 0A is the state of a listening TCP socket, and 07 that of a UDP socket without a peer.
    cat /proc/net/tcp /proc/net/tcp6 | awk '$4 == "0A" { sub(/.*:/, "", $2); print "tcp=" $2 }' | sort -u
    cat /proc/net/udp /proc/net/udp6 | awk '$4 == "07" { sub(/.*:/, "", $2); print "udp=" $2 }' | sort -u
    echo "data=$(data_folder)"
    echo "id=$(cat "$(data_folder)/node-id")"
    [ -e $config/cluster.hcl ] && echo has=cluster
    [ -e $config/join.secret ] && echo has=unfinished-join
    is_unfinished && echo has=unfinished-create
    grep -qs '^ *outbound_only *= *true' $config/cluster.hcl && echo has=outbound-only
    grep -qs '# chosen with -bind' $config/cluster.hcl && echo has=chosen-bind
    for key in datacenter bind_addr advertise_addr; do echo "$key=$(setting $key | tail -n 1)"; done
    echo "time=$(date +%s)"
}

# --- packages

# apt's own option for waiting doesn't cover `update`, and dpkg has none.
unless_locked() { # COMMAND...
    output=$("$@" 2>&1) && return
    echo "$output"
    case $output in *'Could not get lock'* | *'locked by '*) exit 75 ;; esac
    return 1
}
apt_offers() { apt-cache policy "$1" | grep -q 'Candidate: [0-9]'; } # PACKAGE
apt_get_install() { # ARGUMENT...
    unless_locked apt-get -q install -y --no-remove --no-install-recommends -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold "$@"
}
apt_install() { # PACKAGE...
    # These complete an installation that a power cut has interrupted. If they fail, the last command says why.
    unless_locked dpkg --force-confold --configure -a || apt_get_install --fix-broken || true
    damaged=$(dpkg-query -W -f '${Status} ${binary:Package}\n' | sed -n 's/^install reinstreq [^ ]* //p')
    # shellcheck disable=SC2086
    [ -z "$damaged" ] || apt_get_install --reinstall $damaged || true
    apt_get_install "$@"
}

apt_tools() { # docker|restic...
    # One broken source must not stop the others.
    unless_locked apt-get -q update || true
    packages=
    for tool; do
        if [ "$tool" = restic ]; then
            if apt_offers restic; then packages="$packages restic"; else echo 'note: apt offers no restic. Backups need it.'; fi
        elif apt_offers docker.io; then
            packages="$packages docker.io"
            # Debian only recommends these, but Docker can hardly work without them.
            for package in docker-cli apparmor ca-certificates; do
                if apt_offers $package; then packages="$packages $package"; fi
            done
        else
            echo 'apt offers no package docker.io. Check that "apt-get update" works there; Ubuntu also needs "add-apt-repository universe".'
            return 1
        fi
    done
    # shellcheck disable=SC2086
    [ -z "$packages" ] || apt_install $packages
}

dnf_offers() { dnf -qy list "$1" >/dev/null 2>&1; } # PACKAGE
dnf_tools() { # docker|restic...
    dnf -qy makecache
    for tool; do
        if [ "$tool" = restic ] && ! dnf_offers restic; then
            echo 'note: dnf offers no restic. Backups need it, and EPEL has it. Run there:' \
                "dnf install https://dl.fedoraproject.org/pub/epel/epel-release-latest-$(rpm -E %rhel).noarch.rpm && dnf install restic"
        elif [ "$tool" = restic ]; then dnf -qy install restic
        elif dnf_offers docker-ce; then dnf -qy install docker-ce
        elif dnf_offers moby-engine; then dnf -qy install moby-engine
        elif dnf_offers docker; then dnf -qy install docker
        else
            echo "dnf offers no Docker Engine. To add Docker's own repository, run there:"
            echo '  curl -fsSLo /etc/yum.repos.d/docker-ce.repo https://download.docker.com/linux/rhel/docker-ce.repo'
            return 1
        fi
    done
}

# Without its version, dnf would take the package for the newest kernel, which may not be the one that runs.
install_docker_modules() {
    dnf -qy makecache
    if ! dnf_offers "kernel-modules-extra-$(uname -r)"; then
        echo "Docker needs kernel-modules-extra, and dnf has none for the running kernel $(uname -r). With the standard kernel, run there:"
        echo "  dnf upgrade 'kernel*' && dnf install kernel-modules-extra && reboot"
        return 1
    fi
    dnf -qy install "kernel-modules-extra-$(uname -r)"
    # A newer kernel may wait for the next boot.
    for kernel in $(rpm -q kernel-core --qf '%{VERSION}-%{RELEASE}.%{ARCH}\n'); do
        if [ "$kernel" != "$(uname -r)" ] && dnf_offers "kernel-modules-extra-$kernel"; then dnf -qy install "kernel-modules-extra-$kernel"; fi
    done
    # A Docker that has failed for this reason has used up the starts that systemd allows.
    systemctl reset-failed docker 2>/dev/null || true
}

install_tools() { # docker|restic...
    if has apt-get; then apt_tools "$@"; else dnf_tools "$@"; fi
}

# Only x-standby needs it, and some distributions lack it. So only a busy package manager is a failure.
install_btrfs() {
    if has apt-get; then
        apt_offers btrfs-progs || unless_locked apt-get -q update || true
        if apt_offers btrfs-progs && apt_install btrfs-progs; then return; fi
    elif dnf_offers btrfs-progs && dnf -qy install btrfs-progs; then
        return
    fi
    echo 'note: btrfs-progs could not be installed. Only projects with x-standby need it.'
}

start_docker() {
    systemctl is-enabled --quiet docker || systemctl enable --quiet docker
    systemctl start docker || { journalctl -u docker -n 10 -o cat; return 1; }
    if PATH=/usr/local/bin:$PATH restic version 2>/dev/null | grep -Eq '^restic 0\.([0-9]|1[0-3])\.'; then
        echo 'note: its restic is older than 0.14, which backups need. Put a newer one into /usr/local/bin.'
    fi
}

install_package() { # FILE
    # apt refuses all work while a package is damaged that none of its sources has.
    if is_half_installed portolan; then unless_locked dpkg --unpack "$1"; fi
    if has apt-get; then apt_install "$1"; else dnf -qy --disablerepo='*' install "$1"; fi
}

# --- the cluster

# Fails, and shows the last error of an agent that doesn't run.
fail_with_log() {
    systemctl is-active --quiet portolan || journalctl -q -t portolan --since=-1min -o cat | grep '^==> ' | tail -n 1
    return 1
}

create() { # FLAG...
    if [ -e $config/cluster.hcl ] && is_unfinished; then
        systemctl stop portolan
        old=$(mktemp -d "$(data_folder)-old-XXXXXX")
        [ ! -e "$(data_folder)" ] || mv "$(data_folder)" "$old"
        mv $config/cluster.hcl "$old"
        echo "The files of the unfinished cluster are in $old."
    fi
    # The mark must never land on a cluster that somebody has made since the checks.
    [ -e $config/cluster.hcl ] || { : >$creating; sync $config; }
    portolan cluster create "$@" || { [ -e $config/cluster.hcl ] || rm $creating; fail_with_log; }
    rm $creating
    sync $config
}

# printf is part of the shell, so the line is in the arguments of no process.
join_cluster() { # LINE FLAG...
    line=$1
    shift
    rm -f $creating
    printf '%s\n' "$line" | portolan cluster join "$@" - || fail_with_log
}

start_agent() {
    rm -f $creating
    systemctl start portolan || fail_with_log
}

# An agent with a mistake in its files runs until its next restart.
prepare_upgrade() {
    portolan validate -quiet $config
    if has apt-get; then unless_locked apt-get -q check || true; fi
}

# The package restarts the agent, unless the administrator's policy-rc.d forbids that.
run_installed_program() {
    process=$(systemctl show --property=MainPID --value portolan)
    [ "$(readlink "/proc/$process/exe")" = /usr/bin/portolan ] || systemctl restart portolan || fail_with_log
}

boot_id() { cat /proc/sys/kernel/random/boot_id; }

# The delay lets the caller get the answer.
reboot_soon() { systemd-run --quiet --collect --on-active=1 --timer-property=AccuracySec=100ms systemctl reboot; }
agent_has_started() { systemctl is-active --quiet portolan; }
# Docker's start ends when it has started the containers again.
docker_is_starting() { systemctl list-jobs --no-legend docker.service | grep -q docker; }

# Prints the output of a command, and then its errors. The exit code is dropped, because `status` has one for each urgency.
ask() { # ARGUMENT...
    { error=$(timeout 60 portolan "$@" 2>&1 >&3) || true; } 3>&1
    echo "$error"
}
