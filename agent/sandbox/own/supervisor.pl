# Runs one command of the grade `own`, with the protocol of supervisor-link.ts. It follows the shared parts of supervisor-text.ts.
#
# There is no PID namespace, so the command's processes are the descendants of this one. It adopts their orphans as a subreaper, and kills
# them all before it exits, also when the agent has died. It is not confined itself.

my $PR_SET_CHILD_SUBREAPER = 36;
my ($RULE_PATH, $RULE_PORT, $CONNECT_TCP) = (1, 2, 2);
# SIGHUP, SIGINT, SIGPIPE, SIGTERM and SIGCHLD.
my $BLOCKED = pack 'Q', 0x15003;
# The agent reads the command's output from these descriptors, through /proc.
my @OUTPUTS = (20, 21);

my ($supervisor, $main, $status, $made_link) = $$;
my ($max_resident, $tasks) = (0, 0);

sub signal_all {
  my ($signal) = @_;
  # One call signals the main process's group. It is skipped once that process is reaped, because the id may be reused.
  kill $signal, -$main if $main && !defined $status;
  descendants($signal);
}

sub other_processes { descendants() }

# Returns whether any process is left.
sub reap {
  while (1) {
    my ($pid, $raw, $usage) = next_exit($WNOHANG);
    return $pid == 0 if $pid <= 0;
    my $resident = unpack 'x32 q', $usage;
    $max_resident = $resident if $resident > $max_resident;
    next if $pid != $main || defined $status;
    # gVisor lists each thread as a child, so its siblings appear repeatedly.
    my %threads = map { $_ => 1 } map { names("/proc/$_/task") } descendants();
    ($status, $tasks) = (unpack('i', $raw), 1 + keys %threads);
  }
}

sub kill_all { while (reap()) { signal_all('KILL'); select undef, undef, undef, 0.002 } }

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

sub add_to_log { syswrite $stderr, $_[0] }

# Called by record.pl. Xvfb tries the same file for minutes without a message, and the record comes only at the end.
sub on_denied {
  state ($last, $tries, $has_said);
  $tries = $_[0] eq $last ? $tries + 1 : 1;
  $last = $_[0];
  return if $tries < 3 || $last !~ m{^/tmp/(?!hsperfdata_)} || $has_said++;
  add_to_log("corpgrid: the program keeps trying to write to /tmp, which the sandbox grade \"own\" closes\n");
}

my (undef, $work, $tmp, $tmp_link, $stdin_path, $stdout_path, $last_kept, $filter, $umask, @fields) = receive();
my ($argv, $environment, $limits, $landlock, $listening, $checks) = map { [take_list(\@fields)] } 1 .. 6;
set_up_listening(@$listening);
# Perl closes the descriptors that it has opened when it executes a program. That covers what the agent has inherited.
my @inherited = map { open my $file, '<&=', $_; $file } grep { $_ > $last_kept } names('/proc/self/fd');
if (@$checks) { set_up_checks(); $stdin_path = start_checks($stdin_path, @$checks) }
for (my $at = 4; $at < @$landlock; $at += 2) { $allowed{ $landlock->[$at] } |= 0 + $landlock->[ $at + 1 ] }
if ($tmp_link ne $tmp) { symlink $tmp, $tmp_link or die "cannot create $tmp_link: $!\n"; $made_link = $tmp_link }
sysopen my $stdin, $stdin_path, $O_NOCTTY or die "cannot open the input: $!\n";
if ($stdout_path ne '') { open $stdout, '+<', $stdout_path or die "cannot open the output: $!\n" }
pipe my $errors, my $errors_end or die "pipe: $!\n";
$main = fork // die "cannot start a process: $!\n";
if ($main == 0) {
  eval {
    setpgrp 0, 0;
    umask $umask;
    call('prctl', $PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    apply_landlock(@$landlock) if @$landlock;
    call('capset', pack('L2', $CAPABILITY_VERSION_3, 0), "\0" x 24);
    chdir $work or die "cannot enter $work: $!. In the grade \"own\", root cannot enter the private folders of other users: start CorpGrid without sudo\n";
    call('dup3', fileno(($stdin, $stdout, $stderr)[$_]), 0 + $_, 0) for 0 .. 2;
    call('sigprocmask', $SIG_UNBLOCK, $BLOCKED, 0, 8);
    set_limit(splice @$limits, 0, 2) while @$limits;
    confine(pack 'H*', $filter);
    %ENV = @$environment;
    exec { $argv->[0] } @$argv;
  };
  syswrite $errors_end, $@ || 0 + $!;
  exit 127;
}
close $errors_end;
for (3 .. $last_kept) { open my $worker_pipe, '<&=', $_; close $worker_pipe }
1 until serve_until(undef, [$errors]);
sysread $errors, my $errno, 4096;
die $errno if $errno =~ /\D/;
report('s', '');

my ($is_stopped, $is_outlived);
while (reap()) {
  report('l', $status) if defined $status && !$is_outlived++;
  my $timeout = (@continuing && $CONTINUE_SECONDS) || ($is_stopped || defined $status ? $TICK_SECONDS : undef);
  my @ready = serve_until($timeout, [\*STDIN, $child_events]);
  sysread $child_events, my $event, 128 if grep { $_ == $child_events } @ready;
  my ($command) = grep({ $_ == \*STDIN } @ready) ? receive() : '';
  last if $command eq 'kill';
  if ($command eq 'drain') { report(take_record(), 'd', '') }
  elsif ($command eq 'peek') { report(checks_so_far()) }
  elsif ($command) { $is_stopped = $command eq 'stop' }
  # Repeated, because a process that has not stopped yet can continue another one.
  signal_all('STOP') if $is_stopped;
  # Listed first, because the list is exact only while no process runs.
  @continuing = descendants() if $command eq 'continue';
  @continuing = () if $is_stopped;
  continue_due();
}
my $leftovers = descendants();
kill_all();
report(take_checks(), take_record(), 'x', join ' ', $status, $errno || 0, $max_resident, $tasks, $leftovers);
