// Connects once for each argument, and prints the client's ids or that it was refused.
// An argument is an address followed by properties, with spaces between them.

import java.util.TreeSet;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;

public class Logins {
    public static void main(String[] logins) throws Exception {
        for (String login : logins) {
            String[] words = login.split(" ");
            ZKClientConfig config = new ZKClientConfig();
            for (int index = 1; index < words.length; index++) {
                String[] pair = words[index].split("=", 2);
                config.setProperty("zookeeper." + pair[0], pair[1]);
            }
            ZooKeeper client = new ZooKeeper(words[0], 40000, event -> {}, config);
            try {
                client.exists("/", false);
                TreeSet<String> ids = new TreeSet<>();
                client.whoAmI().forEach(id -> ids.add(id.getAuthScheme() + ":" + id.getUser()));
                ids.removeIf(id -> id.startsWith("ip:"));
                System.out.println(ids);
            } catch (KeeperException error) {
                System.out.println("refused");
            }
        }
        System.exit(0);
    }
}
