// Jedis and Lettuce on a cluster: a loop that writes through a failover, and while slots move.
//
// Writes numbered values, records which were acknowledged, and at the end reads every one of them back from the current
// primary. The label must contain a hash tag, so that several keys can be read at once. See ../README.md for the
// lines it prints.

import com.google.gson.Gson;
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import java.time.Duration;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;

public final class Drill {
  private static final int RETRY_MS = 50;
  private static final int READ_BACK_KEYS = 500;
  private static final int READ_BACK_MS = 30_000;
  private static final Duration TIMEOUT = Duration.ofSeconds(5);
  private static final String HELP =
      "Drill --library jedis|lettuce --cluster host:port,... [--label L] [--seconds N]\n"
          + "  [--pause-ms 1] [--gap-ms 300]";

  /** The operations that the write loop needs from a client library. */
  private interface Library {
    void set(String key, String value);

    List<String> mget(String... keys);
  }

  private final Library library;
  private final String label;
  private final long gapMs;
  private final Map<String, Integer> errors = new TreeMap<>();
  private volatile boolean isStopped;
  private int tried;
  private int acknowledged;
  private long last;
  private long longestGapMs;

  private Drill(Library library, String label, long gapMs) {
    this.library = library;
    this.label = label;
    this.gapMs = gapMs;
  }

  public static void main(String[] words) throws Exception {
    if (words.length % 2 != 0) {
      System.out.println(HELP);
      System.exit(List.of(words).contains("--help") ? 0 : 2);
    }
    Map<String, String> given = new TreeMap<>();
    for (int at = 0; at < words.length; at += 2) {
      given.put(words[at], words[at + 1]);
    }
    String name = given.getOrDefault("--library", "jedis");
    String[] nodes = given.getOrDefault("--cluster", "127.0.0.1:7000").split(",");
    Library library = name.equals("lettuce") ? lettuce(nodes) : jedis(nodes);
    Drill drill =
        new Drill(
            library,
            given.getOrDefault("--label", "{" + name + "}"),
            Long.parseLong(given.getOrDefault("--gap-ms", "300")));
    Thread end = new Thread(() -> drill.stopAfter(given.get("--seconds")));
    end.setDaemon(true);
    end.start();
    drill.write(Long.parseLong(given.getOrDefault("--pause-ms", "1")));
    Map<String, Object> report = new LinkedHashMap<>();
    report.put("client", name);
    report.put("tried", drill.tried);
    report.put("acknowledged", drill.acknowledged);
    report.put("lost", drill.countLost());
    report.put("longest_gap_ms", drill.longestGapMs);
    report.put("errors", drill.errors);
    System.out.println(new Gson().toJson(report));
    // The libraries' threads may still be running.
    System.exit(0);
  }

  private static Library jedis(String[] nodes) {
    var client =
        redis.clients.jedis.RedisClusterClient.builder()
            .nodes(Arrays.stream(nodes).map(HostAndPort::from).collect(Collectors.toSet()))
            .clientConfig(
                DefaultJedisClientConfig.builder()
                    .timeoutMillis((int) TIMEOUT.toMillis())
                    .build())
            // By default, Jedis may pause for five timeouts between two attempts.
            .maxTotalRetriesDuration(Duration.ofSeconds(1))
            .build();
    return new Library() {
      @Override
      public void set(String key, String value) {
        client.set(key, value);
      }

      @Override
      public List<String> mget(String... keys) {
        return client.mget(keys);
      }
    };
  }

  private static Library lettuce(String[] nodes) {
    var client =
        io.lettuce.core.cluster.RedisClusterClient.create(
            Arrays.stream(nodes)
                .map(node -> RedisURI.create("redis://" + node))
                .peek(uri -> uri.setTimeout(TIMEOUT))
                .toList());
    // By default, Lettuce does not refresh the slot map when it cannot connect to a failed node.
    var refresh =
        ClusterTopologyRefreshOptions.builder()
            .enablePeriodicRefresh(Duration.ofSeconds(1))
            .build();
    client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
    var commands = client.connect().sync();
    return new Library() {
      @Override
      public void set(String key, String value) {
        commands.set(key, value);
      }

      @Override
      public List<String> mget(String... keys) {
        return commands.mget(keys).stream().map(found -> found.getValueOrElse(null)).toList();
      }
    };
  }

  private void stopAfter(String seconds) {
    try {
      if (seconds == null) {
        System.in.readAllBytes();
      } else {
        Thread.sleep((long) (Double.parseDouble(seconds) * 1_000));
      }
    } catch (java.io.IOException | InterruptedException error) {
      System.err.println(error);
    }
    isStopped = true;
  }

  private String key(int number) {
    return "drill:" + label + ":" + number;
  }

  /** Writes 1, 2, 3, ...; a rejected number is retried until it is accepted. */
  private void write(long pauseMs) throws InterruptedException {
    while (!isStopped) {
      int number = acknowledged + 1;
      tried += 1;
      try {
        library.set(key(number), String.valueOf(number));
      } catch (RuntimeException error) {
        errors.merge(error.toString(), 1, Integer::sum);
        Thread.sleep(RETRY_MS);
        continue;
      }
      acknowledged = number;
      long now = System.currentTimeMillis();
      if (last == 0) {
        System.out.println("ready");
      } else {
        noteGap(now);
      }
      last = now;
      Thread.sleep(pauseMs);
    }
  }

  private void noteGap(long now) {
    longestGapMs = Math.max(longestGapMs, now - last);
    if (now - last >= gapMs) {
      System.out.println("gap " + last + " " + now);
    }
  }

  /** Counts the acknowledged numbers that are missing on the current primary. */
  private int countLost() throws InterruptedException {
    long deadline = System.currentTimeMillis() + READ_BACK_MS;
    int lost = 0;
    for (int first = 1; first <= acknowledged; ) {
      int end = Math.min(first + READ_BACK_KEYS, acknowledged + 1);
      List<String> values;
      try {
        values = library.mget(IntStream.range(first, end).mapToObj(this::key).toArray(String[]::new));
      } catch (RuntimeException error) {
        if (System.currentTimeMillis() > deadline) {
          throw error;
        }
        Thread.sleep(RETRY_MS);
        continue;
      }
      for (int number = first; number < end; number++) {
        lost += String.valueOf(number).equals(values.get(number - first)) ? 0 : 1;
      }
      first = end;
    }
    return lost;
  }
}
