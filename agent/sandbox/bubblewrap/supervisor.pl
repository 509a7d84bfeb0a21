# The first process of a process-tree sandbox. It runs one command at a time for the agent: it resets the writable folders, starts the
# command, relays its output, and kills what the command leaves behind. Users can enter further commands beside it.
# entered-commands.pl serves those. supervisor-link.ts is the other end of the protocol.
#
# It is written in Perl because it needs raw system calls and a cheap fork, and Linux distributions ship Perl but no compiler. It loads no
# module, so a minimal Perl is enough. It must stay so: inside an image, a module would come from the image (host-perl.ts).
#
# The command runs as the same user but cannot interfere: process 1 receives no signals from its own namespace, its /proc entries are closed
# by PR_SET_DUMPABLE, and the seccomp filter refuses to change its resource limits. A change of its scheduling ends the sandbox.

# kill(-1) and the cleanup of /tmp would be destructive anywhere else.
$$ == 1 or die "the supervisor must be the first process of a PID namespace\n";

my ($PR_SET_PDEATHSIG, $SIGKILL) = (1, 9);
my $CLOCK_REALTIME_COARSE = 5;
my $NONBLOCKING_STREAM = 0x801;
my ($PROT_READ_WRITE, $MAP_SHARED, $IOPRIO_WHO_PROCESS) = (3, 1, 1);
my ($O_NONBLOCK, $F_SETFL, $EAGAIN) = (0x800, 4, 11);
my ($STATX_BASIC, $RENAME_EXCHANGE, $FICLONE, $EIO, $EACCES, $EXDEV, $ENOTEMPTY) = (0x7ff, 2, 0x40049409, 5, 13, 18, 39);
my ($STALE_FOLDER, $MAX_UNKEPT) = (200, 8);
# The pipes are not read for this long after the start and after a small write, so that the agent is not woken for every byte.
my ($FIRST_REST_SECONDS, $REST_SECONDS) = (0.003, 0.001);

# Writable folders

# By path: the "kind source" that all commands get, that this command gets in addition, and what was created with which attributes.
# The kind of a file and the source of a folder are their modes, as decimal numbers.
my (%shared, %own, %created);
# By path: modification times in microseconds. Other entries get $file_time, which is in seconds.
my (%shared_times, %own_times);
my (@shared_paths, $file_time);
# $root_kind is empty, or `captured` or `trial` if the sandbox has a user's files at their own paths. It then runs one command.
my ($workdir, $root_kind);
# As in `Capture`. The sandbox may lack the path.
my ($entered_path, $umask);
# The other folders that are emptied for each command, from the top down, and the mount points that stay in them.
my (@emptied, %is_mount_point);
# The state of overlay-calls.pl. $has_overlay is true if /work is an overlay, which the agent renews for each command.
my ($has_overlay, @waiting_calls, $rebuilder);

sub take_entries {
  my ($fields, $entries, $times) = @_;
  my @paths;
  while (my ($kind, $path, $source, $time) = splice @$fields, 0, 4) {
    push @paths, "$workdir/$path";
    $entries->{"$workdir/$path"} = "$kind $source";
    # A file does not get the time of the one that it replaces, which may be a stand-in.
    $times->{"$workdir/$path"} = $time eq '' ? $file_time * 1e6 : $time if $time ne '' || $kind ne 'folder';
  }
  return @paths;
}

# Change times advance only with the kernel's clock tick, so a modification in the tick of a file's creation would go unnoticed.
sub wait_for_tick {
  my $tick = now($CLOCK_REALTIME_COARSE);
  select undef, undef, undef, 0.001 while now($CLOCK_REALTIME_COARSE) == $tick;
}

# Whether a write to a mapped page that was read first sets the change time. On tmpfs it does not, so no copy can be kept there.
sub notices_mapped_writes {
  my $path = "$workdir/.corpgrid-probe";
  chmod 0755, $workdir;
  return 0 if -e $path || -l $path;
  open my $file, '+>', $path or return 0;
  syswrite $file, 'ab';
  my $before = attributes($path);
  wait_for_tick();
  my $page = syscall $NUMBER->{mmap}, 0, 1, $PROT_READ_WRITE, $MAP_SHARED, fileno $file, 0;
  if ($page != -1) {
    my $first = unpack 'P1', pack 'Q', $page;
    sysseek $file, 1, 0;
    syscall $NUMBER->{read}, fileno $file, $page, 1;
    syscall $NUMBER->{munmap}, $page, 1;
  }
  my $is_noticed = attributes($path) ne $before;
  unlink $path;
  return 0 + $is_noticed;
}

sub remove {
  my $path = shift;
  return if unlink $path;
  chmod 0700, $path;
  remove("$path/$_") for names($path);
  rmdir $path or die "cannot remove $path: $!\n";
}

# Removes everything but the wanted entries that no command has changed, and notes those in %$kept.
sub prune {
  my ($folder, $mode, $kept) = @_;
  chmod $mode, $folder;
  for my $path (grep { !$is_mount_point{$_} } map { "$folder/$_" } names($folder)) {
    my $wanted = $own{$path} // $shared{$path} // '';
    if ($wanted =~ /^folder (\d+)/ && !-l $path && -d _) { prune($path, 0 + $1, $kept) }
    elsif (($created{$path} // '') ne "$wanted " . attributes($path)) { remove($path); next }
    $kept->{$path} = 1;
  }
}

# Perl's utime has only whole seconds. This rounds as Node's utimes does for the files of an overlay, so that equal times stay equal.
sub set_time {
  my $path = shift;
  my $time = ($own_times{$path} // $shared_times{$path} // $file_time * 1e6) / 1e6;
  syscall $NUMBER->{utimensat}, $AT_FDCWD, $path, pack('q4', (int $time, ($time - int $time) * 1e9) x 2), $AT_SYMLINK_NOFOLLOW;
}

sub create {
  my ($path, $wanted) = @_;
  my ($kind, $source) = split / /, $wanted, 2;
  # An overlay may have a shared entry of the same kind there.
  unlink $path if ($has_overlay || $root_kind) && $kind ne 'folder';
  if ($kind eq 'folder') { mkdir $path or -d $path or die "cannot create $path: $!\n"; return chmod $source, $path }
  if ($kind eq 'link') { symlink $source, $path or die "cannot create $path: $!\n"; return set_time($path) }
  open my $from, '<', $source or die "cannot read the source of $path: $!\n";
  open my $to, '>', $path or die "cannot create $path: $!\n";
  my $bytes;
  unless (ioctl $to, $FICLONE, fileno $from) {
    1 while syscall($NUMBER->{sendfile}, fileno $to, fileno $from, 0, 1 << 30) > 0;
    # This copies what remains after an error, or reports it.
    write_all($to, $path, $bytes) while sysread($from, $bytes, 65536) // die "cannot read the source of $path: $!\n";
  }
  chmod $kind, $to;
  set_time($path);
}

sub reset_folders {
  my (%kept, @folders, @new, $has_large_file);
  prune($_, m{^/(?:tmp|dev/shm)\z} ? 01777 : 0755, {}) for @emptied;
  # Probed before the second command, so that a sandbox for one command does not pay for it.
  state $keeps_copies;
  $keeps_copies //= notices_mapped_writes() if %created;
  %created = () unless $keeps_copies;
  prune($workdir, 0755, \%kept) unless $has_overlay || $root_kind;
  for my $path (@shared_paths, @_) {
    my $wanted = $own{$path} // $shared{$path};
    push @folders, $path if $wanted =~ /^folder /;
    next if $kept{$path}++;
    create($path, $wanted);
    $has_large_file ||= (lstat $path)[7] > 1 << 20;
    # A command's own files are never kept: the next command's have the same source paths.
    push @new, $path unless $own{$path};
  }
  # A stand-in returns after each shard whose own file has replaced it. Creating a few of them again costs less than a tick.
  delete @created{ splice @new } if @new <= $MAX_UNKEPT && !grep { -s || !-f } @new;
  $created{$_} = "$shared{$_} " . attributes($_) for @new;
  # The agent reads the files of the last tick again, to see whether the command has changed them.
  wait_for_tick() if $has_large_file || @new && ($keeps_copies // 1);
  set_time($_) for @folders;
}

# For the files that are read after every command, where opening would cost more than reading.
sub kernel_file {
  state %files;
  $files{ $_[0] } or open $files{ $_[0] }, '<', $_[0];
  sysseek $files{ $_[0] }, 0, 0;
  sysread $files{ $_[0] }, my $text, 4096;
  return $text // '';
}

# What the next command would inherit: priority and policy, cores, I/O priority, and the priority of the session.
sub scheduling {
  my ($attributes, $cores) = ("\0" x 56, "\0" x 1024);
  syscall $NUMBER->{sched_getattr}, 0, $attributes, 56, 0;
  syscall $NUMBER->{sched_getaffinity}, 0, 1024, $cores;
  return join ' ', $attributes, $cores, syscall($NUMBER->{ioprio_get}, $IOPRIO_WHO_PROCESS, 0), kernel_file('/proc/self/autogroup');
}

# Closed TCP connections block their ports, and System V objects outlive their processes.
sub is_reusable {
  return 0 if scheduling() ne shift;
  return 0 if kernel_file('/proc/net/sockstat') =~ / tw [1-9]/;
  return 0 + !grep { kernel_file("/proc/sysvipc/$_") =~ /\n./ } qw(shm sem msg);
}

# Processes

my $child_events;
# The seccomp filters of the main command and of entered commands.
my ($main_filter, $entered_filter);
# The sockets that a worker gets as its descriptors 3 and 4.
my @worker_pipes;

sub start {
  my ($argv, $environment, $folder, $file_limit, $errors, @streams) = @_;
  my $pid = fork // die "cannot start a process: $!\n";
  return $pid if $pid;
  # A group of its own: the supervisor's group includes processes outside the sandbox.
  # An entered command, which has no $errors, gets a session, and with it the terminal that it may have been given.
  if ($errors) { setpgrp 0, 0 } else { call('setsid'); ioctl $streams[0], $TIOCSCTTY, 0 }
  %ENV = @$environment;
  umask $umask;
  $ENV{PWD} = $entered_path if $entered_path && "@{[ (stat $entered_path)[0, 1] ]}" eq "@{[ (stat '.')[0, 1] ]}";
  $ENV{PWD} = $folder if $folder ne '' && chdir $folder;
  if (!eval { confine($errors ? $main_filter : $entered_filter); 1 }) {
    syswrite $errors // $streams[2], $@;
    exit 126;
  }
  call('dup3', fileno $streams[$_], 0 + $_, 0) for 0 .. $#streams;
  call('sigprocmask', $SIG_UNBLOCK, $ONLY_SIGCHLD, 0, 8);
  set_limit('fsize', $file_limit);
  sleep until @$argv; # Without a command it only keeps the sandbox open.
  # The supervisor reads the path of the program. No other process exists yet that could use this access.
  call('prctl', $PR_SET_DUMPABLE, 1, 0, 0, 0) if $errors;
  exec { $argv->[0] } @$argv;
  my $errno = 0 + $!;
  syswrite $errors // \*STDERR, $errors ? $errno : "corpgrid: cannot run $argv->[0]: $!\n";
  exit($errors || $errno == $ENOENT ? 127 : 126);
}

# Entered commands by id: pid, input (a handle), unwritten (bytes), ends_input, outputs (handles by letter), may_report, terminal (its master) and status.
my %entered;
my %entered_sessions; # Of all entered commands so far.

sub add_to_log { report('e', $_[0]) }

# Also returns when the input of an entered command has room.
sub readable {
  my ($timeout, @handles) = @_;
  return serve_until($timeout, \@handles, [map { $_->{input} } grep { length $_->{unwritten} && $_->{input} } values %entered]);
}

sub run {
  my @fields = @_;
  my ($stdin_path, $stdout_path, $file_limit, $folder) = splice @fields, 0, 4;
  my @argv = take_list(\@fields);
  my @environment = take_list(\@fields);
  my @deleted = take_list(\@fields);
  $stdin_path = start_checks($stdin_path, take_list(\@fields));
  %own = %own_times = ();
  reset_folders(take_entries(\@fields, \%own, \%own_times)) if @argv;
  chdir $workdir or !@argv or die "cannot enter $workdir: $!\n";
  rmdir $_ or unlink $_ or die "cannot delete $_: $!\n" for @deleted;
  ($rebuilder, @waiting_calls) = ();

  sysopen my $stdin, $stdin_path, $O_NOCTTY or die "cannot open the input: $!\n";
  my ($stdout, %pipes);
  if ($stdout_path eq '') { pipe $pipes{o}, $stdout or die "pipe: $!\n" }
  else { open $stdout, '+<', $stdout_path or die "cannot open the output: $!\n" }
  pipe $pipes{e}, my $stderr or die "pipe: $!\n";
  # The command can read its own output through /proc, and empty a pipe that was ready.
  fcntl $_, $F_SETFL, $O_NONBLOCK for values %pipes;
  pipe my $start_errors, my $start_errors_end or die "pipe: $!\n";
  my $scheduling = scheduling();
  report('s', 1000 * now($CLOCK_REALTIME_COARSE));
  my $main = start(\@argv, \@environment, $folder, $file_limit, $start_errors_end, $stdin, $stdout, $stderr, @worker_pipes);
  # The outputs stay open here too, so that their ends do not wake the supervisor.
  close $_ for $stdin, $start_errors_end, splice @worker_pipes;

  my ($status, $max_resident, $tasks, $is_empty, $is_stopped, $rest) = (undef, 0, 0, 0, 0, $FIRST_REST_SECONDS);
  my $reap = sub {
    while (1) {
      my ($pid, $raw, $usage) = next_exit($_[0]);
      $is_empty = $pid < 0;
      return if $pid <= 0;
      my $resident = unpack 'x32 q', $usage;
      $max_resident = $resident if $resident > $max_resident;
      $_->{status} //= unpack 'i', $raw for grep { $_->{pid} == $pid } values %entered;
      end_rebuild(unpack('i', $raw), $is_stopped) if $pid == $rebuilder;
      next if $pid != $main || defined $status;
      $status = unpack 'i', $raw;
      # A shell that cannot fork exits at once, and the agent's next sample would come too late.
      $tasks = 1 + map { names("/proc/$_/task") } other_processes() if kill 0, -1;
    }
  };
  my $read_output = sub {
    my $size = sysread $_[0], my $bytes, 65536;
    $rest = $size < 1024 && $REST_SECONDS;
    return ($_[0] == $pipes{e} ? 'e' : 'o', $bytes);
  };

  my ($is_killed, $is_outlived);
  until ($is_empty || $is_killed) {
    my @sources = (\*STDIN, $child_events, $rest ? () : values %pipes);
    my @entered_outputs = map { values %{ $_->{outputs} } } grep { $_->{may_report} > 0 } values %entered;
    my $timeout = (@continuing && $CONTINUE_SECONDS) || $rest || ($is_stopped || $has_system_v ? $TICK_SECONDS : undef);
    $rest = my $must_drain = 0;
    for my $source (readable($timeout, @sources, @entered_outputs)) {
      next if grep { $_ == $source } @entered_outputs;
      if ($source == $child_events) { sysread $child_events, my $event, 128; $reap->($WNOHANG); next }
      if ($source != \*STDIN) { report($read_output->($source)); next }
      my ($command, @fields) = receive();
      if ($command eq 'signal') { kill $fields[0], @fields[1 .. $#fields] }
      elsif ($command eq 'stop') { $is_stopped = 1; @continuing = (); kill 'STOP', -1 }
      elsif ($command eq 'continue') { $is_stopped = 0; @continuing = rebuilds_folder() ? $rebuilder : (-1, $HAS_GROUP_KILL ? descendants() : ()) }
      elsif ($command eq 'drain') { $must_drain = 1 }
      elsif ($command eq 'peek') { report(checks_so_far()) }
      elsif ($command eq 'kill') { $is_killed = 1 }
      elsif ($command eq 'enter') { enter(\@environment, $folder, $file_limit, @fields); $reap->($WNOHANG) }
      else { tell_entered($command, @fields) }
    }
    continue_due() unless $is_killed;
    serve_entered();
    serve_overlay() unless $is_empty;
    report(system_v_report($TICK_SECONDS)) if $has_system_v;
    if ($must_drain) {
      # A pipe holds at most 1 MiB. The command may go on writing.
      for (1 .. 16) { my @full = readable(0, values %pipes) or last; report($read_output->($_)) for @full }
      report(take_record(), 'd', '');
    }
    # Repeated, because a process that has not stopped yet can continue another one.
    kill 'STOP', -1 if $is_stopped;
    enforce_suspension() if $is_stopped && ($has_timers || %entered_sessions);
    next if $is_empty || !defined $status || $is_outlived++;
    # Entered commands are not the command's work, so they get no more time than after a failure.
    report('l', grep({ !is_entered($_) } other_processes()) ? $status : '');
  }

  @continuing = ();
  my $leftovers = $is_empty ? 0 : grep { !is_entered($_) } other_processes();
  end_entered($_) for keys %entered;
  unless ($is_empty) { kill 'KILL', -1; $reap->(0) }
  close_listeners();
  my @last_output;
  while (my @sources = readable(0, values %pipes)) { push @last_output, $read_output->($_) for @sources }
  sysread $start_errors, my $errno, 4096;
  die $errno if $errno =~ /\D/;
  # A command must not be able to kill the supervisor with a folder that cannot be removed.
  my $is_reusable = eval { prune('/corpgrid/out', 0755, {}); is_reusable($scheduling) } // 0;
  chdir '/' if $has_overlay;
  report(@last_output, take_checks(), take_record(), $has_system_v ? system_v_report(0) : (), 'x', join ' ', $status, $errno || 0, $max_resident, $tasks, $leftovers, $is_reusable);
}

# Listens on the sandbox's loopback and passes the socket to the agent, in the format of Node's IPC channel (network-port.ts).
sub pass_port {
  my ($channel, $port) = @_;
  socket my $listener, $AF_INET, $NONBLOCKING_STREAM, 0 or die "socket: $!\n";
  bind $listener, pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1 or die "bind: $!\n";
  listen $listener, 128 or die "listen: $!\n";
  send_descriptor($channel, fileno $listener, qq({"cmd":"NODE_HANDLE","type":"net.Native","msg":"port"}\n));
  close $listener;
}

sub set_up {
  my (undef, @fields) = receive();
  (my $user, $file_time, my $channel, my $port, $has_overlay) = map { 0 + $_ } splice @fields, 0, 5;
  ($main_filter, $entered_filter) = map { pack 'H*', $_ } splice @fields, 0, 2;
  ($workdir, $entered_path, $umask, $root_kind, my $has_checks) = splice @fields, 0, 5;
  my @listening = take_list(\@fields);
  my @kept = take_list(\@fields);
  my @groups = take_list(\@fields);
  my %limits = take_list(\@fields);
  @emptied = take_list(\@fields);
  %is_mount_point = map { $_ => 1 } $workdir, @emptied, take_list(\@fields);
  set_up_aliases(take_list(\@fields));
  @shared_paths = take_entries(\@fields, \%shared, \%shared_times);

  pass_port($channel, $port) if $port;
  for my $descriptor (names('/proc/self/fd')) {
    syscall $NUMBER->{close}, 0 + $descriptor if $descriptor > 2 && !grep { $_ == $descriptor } @kept;
  }
  for my $descriptor (@kept) {
    open my $socket, '+<&=', $descriptor or die "cannot open the worker's pipe: $!\n";
    # The socket belongs to the agent's network namespace. With an automatic name, the worker cannot give it one that the machine needs.
    bind $socket, pack 'S', $AF_UNIX;
    push @worker_pipes, $socket;
  }
  if ($< == 0) {
    call('setgroups', 0 + @groups, pack 'L*', @groups, 0);
    call($_, $user, $user, $user) for 'setresgid', 'setresuid';
  }
  # Both settings are reset by a change of user, so they follow it.
  call('prctl', $PR_SET_DUMPABLE, 0, 0, 0, 0);
  call('prctl', $PR_SET_PDEATHSIG, $SIGKILL, 0, 0, 0);
  set_limit($_, $limits{$_}) for keys %limits;
  umask 022;
  $HANDLERS{overlay} = \&queue_call if $has_overlay;
  set_up_listening(@listening);
  set_up_checks($has_overlay && \&queue_call) if $has_checks;
  set_up_trial(splice @worker_pipes) if $root_kind eq 'trial';
  call('sigprocmask', $SIG_BLOCK, $ONLY_SIGCHLD, 0, 8);
  open $child_events, '<&=', call('signalfd', -1, $ONLY_SIGCHLD, 8, $O_CLOEXEC) or die "signalfd: $!\n";
}

set_up();
report('r', '');
while (1) {
  my ($command, @fields) = receive();
  # Any other message was meant for a command that has ended.
  run(@fields) if $command eq 'run';
}
