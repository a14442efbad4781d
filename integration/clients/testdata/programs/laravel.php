<?php
// Laravel's queue, its locks and its limiters: jobs are done once, tried again when they fail, and found again when a worker dies.
require 'checks.php';
require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';
require 'Illuminate/Cache/autoload.php';

use Illuminate\Cache\RedisStore;
use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

$server = server();
$config = ['host' => $server['host'], 'port' => $server['port'], 'password' => $server['pass'], 'database' => $server['database']];

// Connects anew: a process can't use its parent's connection.
function redis() {
    return new RedisManager(null, 'phpredis', ['default' => $GLOBALS['config']]);
}

function queue($retry_after = 60) {
    $queue = new RedisQueue(redis(), 'default', null, $retry_after);
    $queue->setContainer(new Container);
    return $queue;
}

// Does jobs until none is due.
function work() {
    $queue = queue();
    while ($job = $queue->pop()) {
        $job->fire();
    }
}

class Sum {
    function fire($job, $data) {
        redis()->incrby('sum', $data['n']);
        $job->delete();
    }
}

class ThirdTime {
    function fire($job, $data) {
        if ($job->attempts() < 3) {
            return $job->release();
        }
        redis()->rpush('done', json_encode($data));
        $job->delete();
    }
}

$queue = queue();
for ($i = 1; $i <= 100; $i++) {
    $queue->push('Sum', ['n' => $i]);
}
$queue->bulk(['Sum', 'Sum'], ['n' => 1000]);
check($queue->size(), 102, 'jobs that wait');
at_once(4, 'work');
check([redis()->get('sum'), $queue->size()], ['7050', 0], 'the sum that the jobs make, and jobs that are left');

$data = ['text' => "\u{e9}/\"\n", 'pi' => 3.14159, 'list' => [1, 2], 'nothing' => null, 'large' => 1234567890123];
$queue->push('ThirdTime', $data);
work();
check(json_decode(redis()->lpop('done'), true) == $data, true, 'data of a job that is tried again');

// A worker that dies has taken a job and not deleted it.
$queue->push('Sum', ['n' => 1]);
check(queue(0)->pop()->attempts(), 1, 'attempts at a job that is taken for the first time');
check($queue->pop()->attempts(), 2, 'attempts at a job that a dead worker had');
$queue->later(1000, 'Sum', ['n' => 1]);
check([$queue->pop(), $queue->size(), $queue->clear('default'), $queue->size()], [null, 2, 2, 0], 'a job for later, and jobs that are cleared');

$cache = new RedisStore(redis(), 'cache');
check([$cache->add('key', 'value', 60), $cache->add('key', 'other', 60), $cache->get('key')], [true, false, 'value'], 'add');
$lock = $cache->lock('lock', 60);
check([$lock->get(), $cache->lock('lock', 60)->get(), $cache->lock('lock', 60)->release()], [true, false, false], "another's lock");
check([$lock->release(), $lock->release()], [true, false], 'a lock that is given back, once and twice');

$counts = fn($limiter) => array_map(fn() => $limiter->then(fn() => 'in', fn() => 'out'), range(1, 4));
check($counts(redis()->throttle('page')->block(0)->allow(2)->every(1000)), ['in', 'in', 'out', 'out'], 'throttle');
check($counts(redis()->funnel('door')->block(0)->limit(1)), ['in', 'in', 'in', 'in'], 'funnel, one after the other');
redis()->funnel('door')->limit(1)->then(function () use ($counts) {
    check($counts(redis()->funnel('door')->block(0)->limit(1)), ['out', 'out', 'out', 'out'], 'funnel, while one is in');
});
echo "ok\n";
