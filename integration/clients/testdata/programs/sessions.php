<?php
// Sessions of PHP in the server, each locked by the request that uses it: no request loses what another one has written.
require 'checks.php';

$server = server();
$options = ['database' => $server['database'], 'prefix' => 'session:', 'auth' => array_filter([$server['user'], $server['pass']])];
foreach ([
    'session.save_handler' => 'redis',
    'session.save_path' => "tcp://{$server['host']}:{$server['port']}?" . http_build_query($options),
    'session.use_cookies' => 0,
    'session.cache_limiter' => '',
    'session.gc_maxlifetime' => 1000,
    'redis.session.locking_enabled' => 1,
    'redis.session.lock_expire' => 60,
    'redis.session.lock_retries' => 30000,
    'redis.session.lock_wait_time' => 1000, // microseconds
] as $name => $value) {
    ini_set($name, $value);
}

// Does what one request does, with its session open.
function request($id, $work) {
    session_id($id);
    session_start();
    $result = $work();
    session_write_close();
    return $result;
}

function visit($id) {
    return request($id, fn() => $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1);
}

$redis = new Redis();
$redis->connect($server['host'], $server['port']);
$options['auth'] && $redis->auth($options['auth']);
$redis->select($options['database']);

// A connection to a replica sees all that came before its own last write.
function now() {
    $GLOBALS['redis']->del('nothing');
    return $GLOBALS['redis'];
}

foreach ([1, 2, 3] as $n) {
    check(visit('ann'), $n, 'visits, one after the other');
    check(now()->exists('session:ann_LOCK'), 0, 'the lock after a request');
}
$ttl = now()->ttl('session:ann');
check($ttl > 0 && $ttl <= 1000, true, "a session that lives for $ttl s");

at_once(4, function () {
    for ($i = 0; $i < 25; $i++) {
        visit('bob');
    }
});
check(visit('bob'), 101, 'visits at once');

// A request whose lock has run out writes nothing, and says so.
session_id('ann');
session_start();
$_SESSION['visits'] = 'late';
$redis->set('session:ann_LOCK', 'another request', ['px' => 50]);
$redis->get('session:ann_LOCK'); // now PHP sees it on a replica too
@session_write_close();
check(str_contains(error_get_last()['message'] ?? '', 'Failed to write'), true, 'an error for a session written without its lock');
check(visit('ann'), 4, 'visits after that');

// A login gives the session another name, and a logout ends it.
$new = request('ann', function () {
    session_regenerate_id(true);
    return session_id();
});
check([now()->exists('session:ann'), visit($new)], [0, 5], 'a session with a new name');
request($new, fn() => session_destroy());
check(now()->keys('*'), ['session:bob'], 'keys after a session has ended');
echo "ok\n";
