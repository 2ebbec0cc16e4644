<?php
// Libraries in PHP. Arguments: the name of one, a key prefix, and two ports.

use Illuminate\Redis\RedisManager;
use Symfony\Component\{Cache\Adapter, Lock, RateLimiter, Semaphore};
use Symfony\Component\HttpFoundation\Session\Storage\Handler\RedisSessionHandler;

foreach (['Cache', 'Lock', 'Semaphore', 'RateLimiter', 'HttpFoundation'] as $component) {
    require_once "Symfony/Component/$component/autoload.php";
}
require_once 'Illuminate/Cache/autoload.php';
require_once 'Illuminate/Redis/autoload.php';

function same($seen, $expected): void
{
    if ($seen !== $expected) {
        throw new Exception(json_encode($seen) . ', but expected ' . json_encode($expected));
    }
}

function phpredis(string $port): Redis
{
    $client = new Redis();
    $client->connect('127.0.0.1', $port);
    $client->setOption(Redis::OPT_PREFIX, $GLOBALS['argv'][2]);
    return $client;
}

function laravel(string $port): RedisManager
{
    $server = ['host' => '127.0.0.1', 'port' => $port];
    return new RedisManager(null, 'phpredis', ['default' => $server, 'options' => ['prefix' => $GLOBALS['argv'][2]]]);
}

function locks(string $port): Lock\LockFactory
{
    return new Lock\LockFactory(new Lock\Store\RedisStore(phpredis($port)));
}

function symfony_sessions(array $ports): void
{
    require_once 'Predis/Autoloader.php';
    Predis\Autoloader::register();
    [$a, $b] = array_map(fn ($port) => new RedisSessionHandler(new Predis\Client("tcp://127.0.0.1:$port")), $ports);
    $a->open('', 'app');
    same([$a->write('id', 'cart'), $b->read('id'), $a->destroy('id'), $b->read('id')], [true, 'cart', true, '']);
}

function laravel_tags(array $ports): void
{
    [$a, $b] = array_map(fn ($port) => (new Illuminate\Cache\RedisStore(laravel($port)))->tags('prices'), $ports);
    same([$a->put('tea', 'old', 600), $b->get('tea'), $b->flush(), $a->get('tea')], [true, 'old', true, null]);
}

function laravel_funnel(array $ports): void
{
    $enter = fn ($place, $work) => laravel($ports[$place])->funnel('jobs')->limit(2)->block(0)->then($work, fn () => 'full');
    same($enter(0, fn () => $enter(1, fn () => [$enter(0, fn () => 'third')])), ['full']);
    same($enter(1, fn () => 'free'), 'free');
}

function php_lock(array $ports): void
{
    require_once 'Malkusch/Lock/autoload.php';
    foreach ($ports as $port) {
        $mutex = new malkusch\lock\mutex\PHPRedisMutex([phpredis($port)], 'jobs', 30);
        same($mutex->synchronized(fn () => phpredis($ports[0])->exists('lock_jobs')), 1);
    }
}

function symfony_lock(array $ports): void
{
    [$a, $b] = array_map(fn ($port) => locks($port)->createLock('jobs'), $ports);
    same([$a->acquire(), $b->acquire(), $b->acquireRead()], [true, false, false]);
    $a->refresh();
    $a->release();
    same([$b->acquireRead(), $a->acquireRead(), $a->acquire()], [true, true, false]);
}

function symfony_rate_limiter(array $ports): void
{
    $rule = ['id' => 'login', 'policy' => 'sliding_window', 'limit' => 5, 'interval' => '1 hour'];
    $passes = function ($n) use ($ports, $rule) {
        $storage = new RateLimiter\Storage\CacheStorage(new Adapter\RedisAdapter(phpredis($ports[$n % 2])));
        return (new RateLimiter\RateLimiterFactory($rule, $storage, locks($ports[$n % 2])))->create('ada')->consume()->isAccepted();
    };
    same(array_filter(range(0, 7), $passes), range(0, 4));
}

function symfony_semaphore(array $ports): void
{
    $place = fn ($port) => (new Semaphore\SemaphoreFactory(new Semaphore\Store\RedisStore(phpredis($port))))->createSemaphore('jobs', 2);
    [$a, $b, $c] = array_map($place, [...$ports, $ports[0]]);
    same([$a->acquire(), $b->acquire(), $c->acquire()], [true, true, false]);
    $b->refresh();
    $a->release();
    same($c->acquire(), true);
}

function symfony_tags(array $ports): void
{
    [$a, $b] = array_map(fn ($port) => new Adapter\RedisTagAwareAdapter(phpredis($port)), $ports);
    $a->save($a->getItem('tea')->set('old')->tag('prices'));
    same([$b->getItem('tea')->get(), $b->invalidateTags(['prices']), $a->hasItem('tea')], ['old', true, false]);
}

strtr($argv[1], '-', '_')(array_slice($argv, 3));
echo "passed\n";
