<?php
// Writes each key that it reads from its input through the primary, which Predis finds by Sentinel's commands.

require "Predis/Autoloader.php";
Predis\Autoloader::register();

$sentinels = array_map(fn ($address) => "tcp://$address?timeout=5", explode(",", getenv("SENTINELS")));
$redis = new Predis\Client($sentinels, ["replication" => "sentinel", "service" => "any-name", "parameters" => ["password" => getenv("REDIS_TOKEN")]]);
while ($line = fgets(STDIN)) {
    for ($end = time() + 60; ; usleep(10000)) {
        try {
            $redis->set(trim($line), "v");
            break;
        } catch (Predis\PredisException $e) {
            if (time() > $end) {
                die($e->getMessage());
            }
        }
    }
    echo "ok\n";
}
