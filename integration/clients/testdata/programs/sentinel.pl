# Writes each key that it reads from its input through the primary, which Redis.pm finds by Sentinel's commands.
use strict;
use warnings;
use Redis;

$| = 1;
my $redis = Redis->new(
    sentinels => [split /,/, $ENV{SENTINELS}], service => "any-name", password => $ENV{REDIS_TOKEN},
    reconnect => 60, sentinels_cnx_timeout => 5, sentinels_read_timeout => 5, sentinels_write_timeout => 5,
);
while (my $key = <STDIN>) {
    chomp $key;
    my $end = time + 60;
    until (eval { $redis->set($key, "v") }) {
        die $@ if time > $end;
        select undef, undef, undef, 0.01;
    }
    print "ok\n";
}
