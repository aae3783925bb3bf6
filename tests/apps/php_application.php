<?php
// PHP's sessions, and the calls of phpredis that caches are made of. Usage: php -S HOST:PORT FILE

function check(bool $holds, string $what): void {
    if (!$holds) throw new Exception($what);
}

function check_cache(): void {
    require getenv('SETTINGS');  // those of docs/redis/applications.md
    $redis->setOption(Redis::OPT_PREFIX, 'cache:');
    $redis->setOption(Redis::OPT_SERIALIZER, Redis::SERIALIZER_PHP);
    $redis->setOption(Redis::OPT_SCAN, Redis::SCAN_RETRY);
    check($redis->set('a b', ['list' => [1, 'zwölf']], 1), 'set');
    check($redis->get('a b') === ['list' => [1, 'zwölf']], 'get');
    check($redis->setex('touched', 1, 'v') && $redis->expire('touched', 60), 'expire');
    check($redis->set('lock', 1, ['nx', 'ex' => 60]) && !$redis->set('lock', 2, ['nx']), 'nx');
    check($redis->mSet(['one' => 1, 'two' => 2]), 'mSet');
    check($redis->mGet(['one', 'none', 'two']) === [1, false, 2], 'mGet');
    $both = $redis->multi(Redis::PIPELINE)->incrBy('n', 4)->ttl('touched')->exec();
    check($both[0] === 4 && $both[1] > 30 && $both[1] <= 60, 'pipeline');
    usleep(1200000);
    check($redis->get('a b') === false && $redis->get('touched') === 'v', 'expiry');
    $found = [];
    for ($at = null; $keys = $redis->scan($at, 'cache:*');) array_push($found, ...$keys);
    sort($found);
    check($found === ['cache:lock', 'cache:n', 'cache:one', 'cache:touched', 'cache:two'], 'scan');
    check($redis->del('one', 'two') === 2 && !$redis->exists('one'), 'del');
    check($redis->flushDB() && $redis->dbSize() === 0, 'flushDB');
}

session_start();
switch (parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)) {
    case '/cache':
        session_write_close();
        check_cache();
        exit('works');
    case '/login':
        session_regenerate_id(true);
        $_SESSION['user'] = $_GET['user'];
        break;
    case '/logout':
        session_destroy();
        $_SESSION = [];
}
echo $_SESSION['user'] ?? 'nobody';
