# Receives the system calls that a command's seccomp filter passes to the supervisor, and answers them (command-filters.ts).
#
# The supervisor cannot have that filter itself, because it would wait for its own answers. So each command installs it before it executes
# its program, and sends the filter's listener back.

my ($SET_MODE_FILTER, $NEW_LISTENER, $WAIT_KILLABLE, $SYNC_WAKE_UP, $NOTIF_CONTINUE) = (1, 8, 32, 1, 1);
my ($NOTIF_RECV, $NOTIF_SEND, $NOTIF_SET_FLAGS) = (0xc0502100, 0xc0182101, 0x40082104);
my ($SOCK_DGRAM, $MSG_CMSG_CLOEXEC, $POLLIN, $POLLOUT, $CLOCK_PROCESS_CPUTIME) = (2, 0x40000000, 1, 4, 2);
my ($IOCTL, $PPOLL, $READ_MEMORY) = @$NUMBER{qw(ioctl ppoll process_vm_readv)};
# The supervisor returns to its other work after this many calls.
my $MAX_BURST = 256;

# A handler gets the caller's thread id, its own option and the call's arguments. It returns nothing to let the kernel perform the call, or
# else the call's result, which is a negative errno for a failure.
my %HANDLERS;
# By number: the handler, its option, the name of the call and that of the handler.
my @CALLS;
my (@listeners, $from_commands, $to_supervisor);
# The socket of connections.pl, once a command has tried to resolve a name.
my $name_server;
# The call that is being handled.
my ($listener, $call_id, $call_number, $is_held);
# Since the last record: the calls, the CPU time for them, and whether a process has forbidden the reading of its memory.
my ($call_count, $watch_seconds, $has_hidden);

sub set_up_listening {
  my ($work, @fields) = @_ or return;
  set_up_record($work, take_list(\@fields));
  while (my ($number, $handler, $option, $name) = splice @fields, 0, 4) {
    $CALLS[$number] //= [$HANDLERS{$handler}, 0 + $option, $name, $handler];
  }
  socketpair $from_commands, $to_supervisor, $AF_UNIX, $SOCK_DGRAM, 0 or die "socketpair: $!\n";
}

# Runs in a command's first process.
sub confine {
  my $filter = shift;
  # Many processes that fill the container must not delay the agent and the supervisor, which have to end them first.
  setpriority 0, 0, 19 if $HAS_GROUP_KILL;
  my $program = pack 'S x6 P', length($filter) / 8, $filter;
  return call('seccomp', $SET_MODE_FILTER, 0, $program) unless $to_supervisor;
  # From Linux 5.19 on, a signal need not interrupt a call that the supervisor has received.
  my $created = syscall $NUMBER->{seccomp}, $SET_MODE_FILTER, $NEW_LISTENER | $WAIT_KILLABLE, $program;
  $created = call('seccomp', $SET_MODE_FILTER, $NEW_LISTENER, $program) if $created < 0;
  send_descriptor(fileno $to_supervisor, $created, '');
  call('close', $created);
}

# Under a group kill, a suspended command continues one process at a time, the last of this list first. If all woke together, each would
# get a time slice before the agent, despite its low priority. Children go first, so that a shell does not find its job stopped.
my @continuing;
my $CONTINUE_SECONDS = 0.002;
my $continue_at = 0;

sub continue_due {
  return if !@continuing || $HAS_GROUP_KILL && now() < $continue_at;
  $continue_at = now() + $CONTINUE_SECONDS;
  kill 'CONT', reverse splice @continuing, $HAS_GROUP_KILL ? -1 : 0;
}

sub accept_listener {
  my $control = "\0" x 24;
  call('recvmsg', fileno $from_commands, pack('x32 P Q x8', $control, length $control), $MSG_CMSG_CLOEXEC);
  my $received = unpack 'x16 i', $control or die "the listener of a command was lost\n";
  # From Linux 6.6 on, the supervisor then answers on the core of the caller, without waiting for the scheduler.
  syscall $IOCTL, $received, $NOTIF_SET_FLAGS, $SYNC_WAKE_UP;
  push @listeners, $received;
}

sub close_listeners { call('close', $_) for splice @listeners }

sub answer {
  my ($descriptor, $id, $result) = @_;
  my $answer = pack 'Q q l L', $id, !defined $result ? (0, 0, $NOTIF_CONTINUE) : $result < 0 ? (0, $result, 0) : ($result, 0, 0);
  return syscall($IOCTL, $descriptor, $NOTIF_SEND, $answer) == 0;
}

# For a handler that answers later. Returns the first arguments of `answer`, and the number of the call.
sub hold_call {
  $is_held = 1;
  return [$listener, $call_id], $call_number;
}

sub serve_call {
  $listener = shift;
  # This fails if a signal has interrupted the call.
  syscall($IOCTL, $listener, $NOTIF_RECV, my $call = "\0" x 80) == 0 or return;
  ($call_id, my $pid, $call_number) = unpack 'Q L x4 l', $call;
  my $known = $CALLS[$call_number];
  $call_count += 1;
  my $result = $known->[0]->($pid, $known->[1], unpack 'x32 q5', $call);
  answer($listener, $call_id, $result) unless $is_held;
}

# Serves calls until a handle is ready or the timeout has passed, and may return earlier. Returns the readable handles.
sub serve_until {
  my ($timeout, $readers, $writers) = @_;
  my $until_look = $input_terminal && watch_terminal();
  $timeout = $until_look if $until_look && ($timeout // $until_look) >= $until_look;
  my @read = (@listeners, map { fileno $_ } @$readers, $from_commands // (), $name_server // (), $input_master // ());
  my $polled = pack '(i s x2)*', map({ ($_, $POLLIN) } @read), map { (fileno $_, $POLLOUT) } @{ $writers // [] }, $input_writer // ();
  my $time = defined $timeout ? pack('q2', int $timeout, 1e9 * ($timeout - int $timeout)) : 0;
  my $count = length($polled) / 8;
  my $start;
  $is_held = 0;
  for my $round (1 .. $MAX_BURST) {
    my $ready = syscall $PPOLL, $polled, $count, $time, 0, 8;
    # The usual case is that only the main command's listener is ready. Its events are in byte 6.
    last if $ready != 1 || !@listeners || vec($polled, 6, 8) != $POLLIN || $round == $MAX_BURST || @continuing;
    $start //= now($CLOCK_PROCESS_CPUTIME);
    serve_call($listeners[0]);
    return if $is_held;
  }
  $watch_seconds += now($CLOCK_PROCESS_CPUTIME) - $start if defined $start;
  my @events = unpack '(x6 s)*', $polled;
  feed_input() if $input_writer && $events[-1];
  for my $descriptor (splice @listeners) {
    my $event = shift @events;
    $is_held = 0;
    serve_call($descriptor) if $event & $POLLIN;
    # POLLHUP: no process has this filter any more.
    if ($event & 0x10) { call('close', $descriptor) } else { push @listeners, $descriptor }
  }
  my @ready = grep { shift @events } @$readers;
  accept_listener() if $from_commands && shift @events;
  answer_query() if $name_server && shift @events;
  log_terminal() if $input_master && shift @events;
  return @ready;
}

my $memory = "\0" x 4096;
my $into_memory = pack 'P Q', $memory, length $memory;

# The result is shorter at the end of a mapping, and empty if the memory cannot be read.
sub read_memory {
  my $size = syscall $READ_MEMORY, $_[0], $into_memory, 1, pack('q Q', $_[1], $_[2]), 1, 0;
  return substr $memory, 0, $size if $size >= 0;
  $has_hidden = 1 if $! == $EPERM;
  return '';
}

sub write_memory {
  my ($pid, $address, $bytes) = @_;
  return syscall $NUMBER->{process_vm_writev}, $pid, pack('P Q', $bytes, length $bytes), 1, pack('q Q', $address, length $bytes), 1, 0;
}

sub read_text {
  my $text = unpack 'Z*', read_memory($_[0], $_[1], 256);
  return length $text < 256 ? $text : unpack 'Z*', read_memory($_[0], $_[1], length $memory);
}

# The link in /proc for a thread and the descriptor that it has given to a call.
sub folder_link {
  my $descriptor = unpack 'l', pack 'q', $_[1];
  return $descriptor == $AT_FDCWD ? "/proc/$_[0]/cwd" : "/proc/$_[0]/fd/$descriptor";
}
