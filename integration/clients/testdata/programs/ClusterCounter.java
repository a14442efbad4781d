import java.util.Scanner;
import java.util.Set;

import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;

/** Reads lines of a key and a number. Increments the key with Jedis' cluster client, and expects that number. */
public class ClusterCounter {
    public static void main(String[] args) {
        var config = DefaultJedisClientConfig.builder().password(System.getenv("REDIS_TOKEN")).timeoutMillis(60_000).build();
        try (var client = RedisClusterClient.builder().nodes(Set.of(HostAndPort.from(System.getenv("SEED")))).clientConfig(config).build()) {
            for (var in = new Scanner(System.in); in.hasNext(); ) {
                long got = client.incr(in.next());
                System.out.println(got == in.nextLong() ? "ok" : "INCR returned " + got);
            }
        }
    }
}
