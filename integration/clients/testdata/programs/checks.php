<?php
// What the programs in PHP share.

set_error_handler(function ($level, $message) {
    error_reporting() & $level && fail($message);
    return false; // error_get_last has what is silenced
});

// Ends the program, also from a function that a library calls.
function fail($why) {
    fwrite(STDERR, "$why\n");
    exit(1);
}

function check($got, $want, $what) {
    $got === $want || fail("$what: got " . var_export($got, true) . ', want ' . var_export($want, true));
}

// Calls a function in n processes, and waits for them.
function at_once($n, $work) {
    for ($i = 0; $i < $n; $i++) {
        if (pcntl_fork() === 0) {
            $work();
            exit(0);
        }
    }
    for ($i = 0; $i < $n; $i++) {
        pcntl_wait($status);
        check($status, 0, 'the end of a process');
    }
}

// REDIS_URL's parts.
function server() {
    $url = parse_url(getenv('REDIS_URL'));
    return $url + ['user' => null, 'pass' => null, 'database' => ltrim($url['path'], '/')];
}
