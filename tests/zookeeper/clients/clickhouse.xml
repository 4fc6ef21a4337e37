<!-- One replica of ClickHouse. The test fills in the words that begin with a dollar sign. -->
<yandex>
  <logger><console>1</console><level>information</level></logger>
  <path>./</path>
  <timezone>UTC</timezone>
  <listen_host>$ADDRESS</listen_host>
  <http_port>8123</http_port>
  <tcp_port>9000</tcp_port>
  <interserver_http_host>$ADDRESS</interserver_http_host>
  <interserver_http_port>9009</interserver_http_port>
  <mark_cache_size>16777216</mark_cache_size>
  <zookeeper>$NODES</zookeeper>
  <macros><shard>01</shard><replica>$ADDRESS</replica></macros>
  <!-- By default, ClickHouse looks for a lost connection once a minute. -->
  <merge_tree><zookeeper_session_expiration_check_period>1</zookeeper_session_expiration_check_period></merge_tree>
  <profiles><default/></profiles>
  <quotas><default/></quotas>
  <users>
    <default>
      <password/>
      <networks><ip>127.0.0.0/8</ip></networks>
      <profile>default</profile>
      <quota>default</quota>
    </default>
  </users>
</yandex>
