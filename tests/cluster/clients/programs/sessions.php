<?php

// The session handler of phpredis, with locks. Each booking is a request of its own on the same session.
// `../workload.py` has the protocol.

declare(strict_types=1);

[, $key, $mode] = $argv;
$ports = array_map('intval', array_slice($argv, 3));

ini_set('session.save_handler', 'redis');
ini_set('redis.session.locking_enabled', '1');
// By default a request waits 20 ms for the lock, and then goes on without it.
ini_set('redis.session.lock_retries', '-1');
ini_set('redis.session.lock_wait_time', '20000');
// The default is max_execution_time, which the command line does not have.
ini_set('redis.session.lock_expire', '10');

// The handler has no Sentinel mode, so the application asks.
$findLeader = function () use ($ports): int {
    foreach ($ports as $port) {
        try {
            return (int) (new RedisSentinel('127.0.0.1', $port))->getMasterAddrByName('mymaster')[1];
        } catch (RedisException) {
            continue;
        }
    }
    throw new RedisException('no Sentinel answers');
};

while ($number = (int) fgets(STDIN)) {
    error_clear_last();
    try {
        session_save_path('tcp://127.0.0.1:' . ($mode === 'sentinel' ? $findLeader() : $ports[0]));
        session_id($key);
        if (@session_start()) {
            $_SESSION['ledger'] = ($_SESSION['ledger'] ?? '') . " -$number $number";
            @session_write_close();
        }
        $error = error_get_last()['message'] ?? null;
    } catch (RedisException $exception) {
        $error = $exception->getMessage();
    }
    // After `echo`, PHP would start no further session.
    fwrite(STDOUT, $error === null ? "ok\n" : "error $error\n");
}
