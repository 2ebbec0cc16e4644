<?php
// Programs in PHP that use Redis. Arguments: the name of one, and three ports.

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisAdapter;

function same($seen, $expected): void
{
    if ($seen !== $expected) {
        throw new Exception(json_encode($seen) . ', but expected ' . json_encode($expected));
    }
}

function laravel_cache(string $port, int $database = 1): Repository
{
    $server = ['host' => '127.0.0.1', 'port' => $port, 'database' => $database];
    return new Repository(new RedisStore(new RedisManager(null, 'phpredis', ['default' => $server])));
}

function laravel(array $ports): void
{
    require 'Illuminate/Cache/autoload.php';
    require 'Illuminate/Redis/autoload.php';
    [$a, $b, $c] = $caches = array_map('laravel_cache', $ports);
    $login = fn ($n) => (new RateLimiter($caches[$n % 3]))->attempt('login', 5, fn () => true, 600);
    same(array_filter(range(0, 99), $login), [0, 1, 2, 3, 4]);
    same([$a->add('once', 'a', 600), $b->add('once', 'b', 600), $c->get('once')], [true, false, 'a']);
    [$first, $second] = [$a->lock('lock', 600), $b->lock('lock', 600)];
    same([$first->get(), $second->get(), $second->release()], [true, false, false]);
    same([$first->release(), $second->get()], [true, true]);
    $a->putMany(['x' => 'tea', 'y' => 'jam'], 600);
    $other = laravel_cache($ports[0], 0);
    $other->put('x', 'apart', 600);
    same($b->many(['x', 'y']), ['x' => 'tea', 'y' => 'jam']);
    same([$c->touch('x', 900), $c->touch('none', 900)], [true, false]);
    $c->flush();
    same([$a->get('x'), $b->get('y'), $other->get('x')], [null, null, 'apart']);
}

// Prints what becomes of eight logins under a limit of five.
function laravel_logins(string $port, string $user): void
{
    require 'Illuminate/Cache/autoload.php';
    require 'Illuminate/Redis/autoload.php';
    foreach (range(1, 8) as $_) {
        try {
            $limiter = new RateLimiter(laravel_cache($port));
            echo $limiter->attempt($user, 5, fn () => true, 600) ? 'allowed ' : 'limited ';
        } catch (RedisException $error) {
            echo strtok($error->getMessage(), ' '), ' ';
        }
    }
    echo "\n";
}

// Prints the error that each client raises.
function outage(string $port): void
{
    require 'Predis/Autoloader.php';
    Predis\Autoloader::register();
    $phpredis = new Redis();
    $phpredis->connect('127.0.0.1', $port);

    foreach ([$phpredis, new Predis\Client("tcp://127.0.0.1:$port")] as $client) {
        try {
            $client->incr('visits');
        } catch (RedisException | Predis\Response\ServerException $error) {
            echo $error->getMessage(), "\n";
        }
    }
}

function symfony(array $ports): void
{
    require 'Symfony/Component/Cache/autoload.php';
    $cache = fn ($it) => new RedisAdapter(RedisAdapter::createConnection("redis://127.0.0.1:$it"), 'app');
    [$a, $b, $c] = array_map($cache, $ports);
    same([$a->get('x', fn () => 1), $b->get('x', fn () => 2)], [1, 1]);
    $c->delete('x');
    same($a->get('x', fn () => 3), 3);
    same([$b->clear(), $c->hasItem('x')], [true, false]);
}

function visit(string $port, bool $logs_out = false): int
{
    session_id($GLOBALS['argv'][1]);
    same(session_start(['save_handler' => 'redis', 'save_path' => "tcp://127.0.0.1:$port"]), true);
    $visits = $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    usleep(20_000); // Without a lock, concurrent visits would overwrite each other.
    same($logs_out ? session_destroy() : session_write_close(), true);
    return $visits;
}

function locked_sessions(array $ports): void
{
    $settings = ['locking_enabled' => 1, 'lock_expire' => 600, 'lock_retries' => 1000, 'lock_wait_time' => 20_000];
    foreach ($settings as $name => $value) {
        ini_set("redis.session.$name", $value);
    }
    foreach ($ports as $port) {
        if (pcntl_fork() === 0) {
            array_map('visit', array_fill(0, 4, $port));
            exit;
        }
    }
    while (pcntl_wait($status) > 0) {
        same($status, 0);
    }
    same(visit($ports[0]), 13);
}

[$a, $b, $c] = $ports = array_slice($argv, 2);
match ($argv[1]) {
    'laravel' => laravel($ports),
    'laravel-logins' => laravel_logins($a, user: $argv[5]),
    'outage' => outage($a),
    'symfony-cache' => symfony($ports),
    'php-sessions' => same([visit($a), visit($b), visit($c, logs_out: true), visit($a)], [1, 2, 3, 1]),
    'php-locked-sessions' => locked_sessions($ports),
};
echo "passed\n";
