# The configuration of Portolan on this host. `portolan agent --help` lists all options.
#
# The service reads all files in this folder that end in .hcl or .json, sorted by name. `portolan cluster create` and
# `portolan cluster join` write cluster.hcl; options here override those there. After a change:
#
#     portolan validate /etc/portolan      checks the files
#     systemctl reload portolan            applies services, checks and the options marked "reload"
#     systemctl restart portolan           applies all options

# The folder of all data. The service changes the owner of its files only in this place; any other folder has to belong
# to the user portolan.
data_dir = "/var/lib/portolan"

# Register the containers of this host's Docker as services. Without Docker, this has no effect until it is installed.
docker {
  register = true
}

# Stay a member of the cluster when the service stops, for example for an upgrade. `portolan leave` leaves the cluster.
leave_on_terminate = false

# TRACE, DEBUG, INFO, WARN or ERR. `journalctl -u portolan` shows the log.
log_level = "INFO"

# HTTP (port 8500) and DNS (port 8600) answer only on this host. Another machine that reaches the HTTP port may read
# and write all keys and services, so open it only to a network that you trust.
# client_addr = "127.0.0.1 10.0.0.1"

# Answer DNS on the standard port, and forward all other names.
# ports { dns = 53 }
# recursors = ["192.0.2.53"]
