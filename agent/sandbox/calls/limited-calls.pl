# The calls that a command may make only because the supervisor limits or counts what they create.

my ($EINVAL, $EMFILE, $ENOSPC, $ENOSYS, $SIGCONT) = (22, 24, 28, 38, 18);
# The kernel's memory for a System V object, a semaphore and a message, without the text.
my ($OBJECT_BYTES, $SEMAPHORE_BYTES, $MESSAGE_BYTES) = (1024, 64, 128);

my ($has_timers, $has_system_v);
# What was counted last, and what was granted since then.
my %inotify;

# A process that hides its descriptors keeps the earlier count in force.
sub count_inotify {
  my %counted;
  for my $pid (other_processes()) {
    return if !opendir(my $folder, "/proc/$pid/fd") && contents("/proc/$pid/stat") =~ /.*\) (\S)/s && $1 ne 'Z';
    for my $descriptor (grep { readlink "/proc/$pid/fd/$_" eq 'anon_inode:inotify' } names("/proc/$pid/fd")) {
      open my $info, '<', "/proc/$pid/fdinfo/$descriptor" or next;
      $counted{instances} += 1;
      while (my $line = <$info>) { $counted{watches} += $line =~ /^inotify / }
    }
  }
  %inotify = %counted;
}

sub grant_inotify {
  my ($what, $cap, $errno) = @_;
  # Thousands of watches take long to count, and a program may ask for thousands more.
  state $counted_at = 0;
  if ($inotify{$what} >= $cap && ($inotify{watches} < 1000 || now() - $counted_at > 1)) {
    count_inotify();
    $counted_at = now() if $inotify{$what} > 0.9 * $cap;
  }
  return refused($errno) if $inotify{$what} >= $cap;
  $inotify{$what} += 1;
  return;
}

$HANDLERS{inotify} = sub { grant_inotify('instances', $_[1], $EMFILE) };
$HANDLERS{inotify_watch} = sub { grant_inotify('watches', $_[1], $ENOSPC) };

# A timer that sends SIGCONT would end a suspension.
$HANDLERS{timer} = sub {
  my ($pid, undef, undef, $event) = @_;
  $has_timers = 1;
  return $event && (unpack('i', read_memory($pid, $event + 8, 4)) // $SIGCONT) == $SIGCONT ? refused($ENOSYS) : ();
};

$HANDLERS{system_v} = sub {
  $has_system_v = 1;
  # As a held call, it makes the supervisor return to its main loop, which starts to count.
  answer(@{ (hold_call())[0] }, undef);
};

# The report of the memory of all System V objects, unless the last one is more recent than the given seconds.
sub system_v_report {
  state $last = 0;
  return if now() - $last < shift;
  my %bytes_of = (shm => sub { $_[14] + $_[15] }, sem => sub { $_[3] * $SEMAPHORE_BYTES }, msg => sub { $_[3] + $_[4] * $MESSAGE_BYTES });
  my $bytes = 0;
  for my $kind (keys %bytes_of) {
    open my $table, '<', "/proc/sysvipc/$kind" or next;
    my $header = <$table>;
    while (my $row = <$table>) { $bytes += $OBJECT_BYTES + $bytes_of{$kind}->(split ' ', $row) }
  }
  $last = now();
  return 'm', $bytes;
}

# Reports the first cores. `sched_setaffinity` is ignored, because all jobs would bind their threads to those.
$HANDLERS{affinity} = sub {
  my ($pid, $cores, undef, $size, $address) = @_;
  my $mask = pack 'b* x!8', '1' x $cores;
  return -$EINVAL if ($size & 0xffffffff) < length $mask;
  my $written = write_memory($pid, $address, $mask);
  return $written > 0 ? $written : ();
};

$HANDLERS{ignore} = sub { 0 };
