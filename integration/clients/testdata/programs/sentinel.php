<?php
// Writes each key that it reads from its input through the primary, which it finds by Sentinel's commands.

function primary(): Redis
{
    foreach (explode(",", getenv("SENTINELS")) as $address) {
        [$host, $port] = explode(":", $address);
        try {
            $named = (new RedisSentinel($host, (int) $port, 5))->getMasterAddrByName("any-name");
        } catch (RedisException) {
            continue; // the next one
        }
        if (!$named) {
            continue;
        }
        [$host, $port] = $named;
        $redis = new Redis();
        $redis->connect($host, (int) $port, 5);
        $redis->auth([getenv("REDIS_USER"), getenv("REDIS_TOKEN")]);
        return $redis;
    }
    throw new RedisException("no Sentinel answers");
}

$redis = null;
while ($line = fgets(STDIN)) {
    for ($end = time() + 60; ; usleep(10000)) {
        try {
            $redis ??= primary();
            if ($redis->set(trim($line), "v")) {
                break;
            }
        } catch (RedisException $e) {
            if (time() > $end) {
                die($e->getMessage());
            }
        }
        $redis = null;
    }
    echo "ok\n";
}
