import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.framework.state.SessionConnectionStateErrorPolicy;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceCache;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;

/**
 * Runs Curator's leader latch, cache and service discovery while the server of one client dies.
 *
 * <p>The argument lists the servers. The caller kills the first one when asked, and then sends a line.
 */
public class Recipes {
    static final int LIMIT_SECONDS = 90;

    public static void main(String[] arguments) throws Exception {
        var ann = connectToFirst(arguments[0]);
        var bob = connect(arguments[0]);
        var sessions = List.of(session(ann), session(bob));
        var states = new CopyOnWriteArrayList<ConnectionState>();
        ann.getConnectionStateListenable().addListener((client, state) -> states.add(state));

        var annLatch = new LeaderLatch(ann, "/latch", "ann");
        var bobLatch = new LeaderLatch(bob, "/latch", "bob");
        annLatch.start();
        until("Ann leads", annLatch::hasLeadership);
        bobLatch.start();
        until("Bob is a candidate", () -> annLatch.getParticipants().size() == 2);

        var cache = CuratorCache.build(ann, "/settings");
        cache.start();
        bob.create().creatingParentsIfNeeded().forPath("/settings/web/color", "red".getBytes());
        until("the cache has the node", () -> color(cache).equals("red"));

        var instances = register(ann, 1).serviceCacheBuilder().name("web").build();
        instances.start();
        register(bob, 2);
        until("both instances are found", () -> ports(instances).equals(List.of(1, 2)));

        System.out.println("kill the first server");
        System.in.read();

        until("Ann has reconnected", () -> states.contains(ConnectionState.RECONNECTED));
        bob.setData().forPath("/settings/web/color", "blue".getBytes());
        until("the cache has the change", () -> color(cache).equals("blue"));
        bob.delete().deletingChildrenIfNeeded().forPath("/settings/web");
        until("the cache has lost the node", () -> color(cache).isEmpty());

        register(bob, 3);
        until("the new instance is found", () -> ports(instances).equals(List.of(1, 2, 3)));

        until("both sessions are the same", () -> sessions.equals(List.of(session(ann), session(bob))));
        until("only Ann leads", () -> annLatch.hasLeadership() && !bobLatch.hasLeadership());
        annLatch.close();
        until("Bob leads", bobLatch::hasLeadership);

        bob.close();
        until("Bob's instances have ended with his session", () -> ports(instances).equals(List.of(1)));
        System.out.println("all recipes work");
    }

    static CuratorFramework connect(String servers) throws Exception {
        // With the default policy, a latch gives up its place whenever a connection is lost.
        var client = CuratorFrameworkFactory.builder()
                .connectString(servers)
                .retryPolicy(new RetryForever(100))
                .connectionStateErrorPolicy(new SessionConnectionStateErrorPolicy())
                .build();
        client.start();
        client.checkExists().forPath("/");
        return client;
    }

    /** The client picks its server at random, so this tries until it picks the first. */
    static CuratorFramework connectToFirst(String servers) throws Exception {
        for (int attempt = 0; attempt < 100; attempt++) {
            var client = connect(servers);
            if (client.getZookeeperClient().getZooKeeper().toString().contains("/" + servers.split(",")[0])) {
                return client;
            }
            client.close();
        }
        throw new AssertionError("the first server accepts no client");
    }

    static long session(CuratorFramework client) throws Exception {
        return client.getZookeeperClient().getZooKeeper().getSessionId();
    }

    static String color(CuratorCache cache) {
        return cache.get("/settings/web/color").map(node -> new String(node.getData())).orElse("");
    }

    static ServiceDiscovery<Void> register(CuratorFramework client, int port) throws Exception {
        var discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
        discovery.start();
        discovery.registerService(ServiceInstance.<Void>builder().name("web").address("127.0.0.1").port(port).build());
        return discovery;
    }

    static List<Integer> ports(ServiceCache<Void> instances) {
        return instances.getInstances().stream().map(ServiceInstance::getPort).sorted().toList();
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        long began = System.nanoTime();
        while (!condition.call()) {
            if (System.nanoTime() - began > TimeUnit.SECONDS.toNanos(LIMIT_SECONDS)) {
                throw new AssertionError("timed out waiting until " + what);
            }
            Thread.sleep(50);
        }
    }
}
