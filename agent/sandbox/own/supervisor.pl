# Runs one command of the grade `own`, with the protocol of supervisor-link.ts. supervisor-base.pl is appended to this text.
#
# There is no PID namespace, so the command's processes are the descendants of this one. It adopts their orphans as a subreaper, and kills
# them all before it exits, also when the agent has died. It is not confined itself.
use v5.14;

my %SYSCALLS = (
  x64 => { sigprocmask => 14, wait4 => 61, capset => 126, prctl => 157, openat => 257, signalfd => 289, dup3 => 292, prlimit => 302 },
  arm64 => { sigprocmask => 135, wait4 => 260, capset => 91, prctl => 167, openat => 56, signalfd => 74, dup3 => 24, prlimit => 261 },
);
my $NUMBER = { %{ $SYSCALLS{ $ARGV[0] } }, landlock_create_ruleset => 444, landlock_add_rule => 445, landlock_restrict_self => 446 };
my %RLIMIT = (fsize => 1, stack => 3, core => 4, nproc => 6, nofile => 7, locks => 10, nice => 13, rtprio => 14);
my ($PR_SET_SECCOMP, $PR_SET_CHILD_SUBREAPER, $PR_SET_NO_NEW_PRIVS, $SECCOMP_MODE_FILTER, $CAPABILITY_VERSION_3) = (22, 36, 38, 2, 0x20080522);
my ($WNOHANG, $WALL, $O_CLOEXEC, $O_PATH, $AT_FDCWD, $SIG_BLOCK, $SIG_UNBLOCK) = (1, 0x40000000, 0x80000, 0x200000, -100, 0, 1);
my ($RULE_PATH, $RULE_PORT, $CONNECT_TCP) = (1, 2, 2);
# SIGHUP, SIGINT, SIGPIPE, SIGTERM and SIGCHLD.
my ($BLOCKED, $ONLY_SIGCHLD) = map { pack 'Q', $_ } 0x15003, 0x10000;
# The agent reads the command's output from these descriptors, through /proc.
my @OUTPUTS = (20, 21);
my ($GRACE_SECONDS, $TICK_SECONDS) = (1, 0.1);

my ($supervisor, $main, $status, $made_link) = $$;
my ($max_resident, $tasks) = (0, 0);

# Signals each process before it lists its children, so that it cannot start more meanwhile.
sub descendants {
  my ($signal, @found) = (shift, $$);
  for (my $at = 0; $at < @found; $at++) {
    kill $signal, $found[$at] if $signal && $at > 0;
    for my $thread (names("/proc/$found[$at]/task")) {
      open my $children, '<', "/proc/$found[$at]/task/$thread/children" or next;
      push @found, split ' ', <$children>;
    }
  }
  shift @found;
  return @found;
}

# Returns whether any process is left.
sub reap {
  while (1) {
    my ($raw, $usage) = ("\0" x 4, "\0" x 144);
    my $pid = syscall $NUMBER->{wait4}, -1, $raw, $WNOHANG | $WALL, $usage;
    return $pid == 0 if $pid <= 0;
    my $resident = unpack 'x32 q', $usage;
    $max_resident = $resident if $resident > $max_resident;
    ($status, $tasks) = (unpack('i', $raw), 1 + map { names("/proc/$_/task") } descendants()) if $pid == $main && !defined $status;
  }
}

sub kill_all { while (reap()) { descendants('KILL'); select undef, undef, undef, 0.002 } }

END { if ($$ == $supervisor) { kill_all(); unlink $made_link if $made_link } }

sub apply_landlock {
  my ($files, $network, $scopes, $port, @rules) = @_;
  my $ruleset = call('landlock_create_ruleset', pack('Q3', $files, $network, $scopes), 24, 0);
  while (my ($path, $rights) = splice @rules, 0, 2) {
    open my $file, '<&=', call('openat', $AT_FDCWD, $path, $O_PATH | $O_CLOEXEC) or die "$path: $!\n";
    call('landlock_add_rule', $ruleset, $RULE_PATH, pack('Q l', $rights, fileno $file), 0);
  }
  call('landlock_add_rule', $ruleset, $RULE_PORT, pack('Q2', $CONNECT_TCP, $port), 0) if $network && $port;
  call('landlock_restrict_self', $ruleset, 0);
}

$0 = 'corpgrid-supervisor';
-e "/proc/$$/task/$$/children" or die "this kernel does not list the children of a process in /proc\n";
call('prctl', $PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
call('sigprocmask', $SIG_BLOCK, $BLOCKED, 0, 8);
open my $child_events, '<&=', call('signalfd', -1, $ONLY_SIGCHLD, 8, $O_CLOEXEC) or die "signalfd: $!\n";
my ($stdout, $stderr) = map { pipe my $from, my $to or die "pipe: $!\n"; call('dup3', fileno $from, $_, $O_CLOEXEC); $to } @OUTPUTS;
report('r', '');

my (undef, $work, $tmp, $tmp_link, $stdin_path, $stdout_path, $last_kept, $filter, @fields) = receive();
my ($argv, $environment, $limits, $landlock) = map { [take_list(\@fields)] } 1 .. 4;
if ($tmp_link ne $tmp) { symlink $tmp, $tmp_link or die "cannot create $tmp_link: $!\n"; $made_link = $tmp_link }
open my $stdin, '<', $stdin_path or die "cannot open the input: $!\n";
if ($stdout_path ne '') { open $stdout, '+<', $stdout_path or die "cannot open the output: $!\n" }
# Perl closes the descriptors that it has opened when it executes a program. That covers what the agent has inherited.
my @inherited = map { open my $file, '<&=', $_; $file } grep { $_ > $last_kept } names('/proc/self/fd');
pipe my $errors, my $errors_end or die "pipe: $!\n";
$main = fork // die "cannot start a process: $!\n";
if ($main == 0) {
  eval {
    setpgrp 0, 0;
    umask 022;
    call('prctl', $PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    apply_landlock(@$landlock) if @$landlock;
    call('capset', pack('L2', $CAPABILITY_VERSION_3, 0), "\0" x 24);
    chdir $work or die "cannot enter $work: $!. In the grade \"own\", root cannot enter the private folders of other users: start CorpGrid without sudo\n";
    call('dup3', fileno(($stdin, $stdout, $stderr)[$_]), 0 + $_, 0) for 0 .. 2;
    call('sigprocmask', $SIG_UNBLOCK, $BLOCKED, 0, 8);
    set_limit(splice @$limits, 0, 2) while @$limits;
    $filter = pack 'H*', $filter;
    call('prctl', $PR_SET_SECCOMP, $SECCOMP_MODE_FILTER, pack('S x6 P', length($filter) / 8, $filter), 0, 0);
    %ENV = @$environment;
    exec { $argv->[0] } @$argv;
  };
  syswrite $errors_end, $@ || 0 + $!;
  exit 127;
}
close $errors_end;
for (3 .. $last_kept) { open my $worker_pipe, '<&=', $_; close $worker_pipe }
sysread $errors, my $errno, 4096;
die $errno if $errno =~ /\D/;
report('s', '');

my ($grace, $is_stopped) = ($GRACE_SECONDS, 0);
while (reap() && $grace > 0) {
  my $set = '';
  vec($set, fileno $_, 1) = 1 for \*STDIN, $child_events;
  my ($count, $left) = select $set, undef, undef, $is_stopped || defined $status ? $TICK_SECONDS : undef;
  $grace -= $TICK_SECONDS - $left if defined $status && !$is_stopped;
  sysread $child_events, my $event, 128 if $count > 0 && vec $set, fileno $child_events, 1;
  my ($command) = $count > 0 && vec($set, 0, 1) ? receive() : '';
  last if $command eq 'kill';
  $is_stopped = $command eq 'stop' if $command;
  # Repeated, because a process that has not stopped yet can continue another one.
  descendants('STOP') if $is_stopped;
  # Listed first, because the list is exact only while no process runs.
  kill 'CONT', reverse descendants() if $command eq 'continue';
}
my $leftovers = descendants();
kill_all();
report('x', join ' ', $status, $errno || 0, $max_resident, $tasks, $leftovers);
