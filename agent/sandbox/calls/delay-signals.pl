# Keeps signals from failing the calls that wait for the supervisor.
#
# The kernel ends that wait with EINTR if a signal arrives whose handler lacks SA_RESTART, as the handlers of dash and Python do. No program
# expects that of `stat`, so `test -f` would deny that a file exists. The supervisor therefore traces a process from the moment when it
# installs such a handler until it executes another program. If a signal interrupts a waiting call, it blocks all signals of the thread,
# lets the call run again, and then unblocks them.

my %PTRACE = (poke_user => 6, cont => 7, detach => 17, syscall => 24, event_message => 0x4201, registers => 0x4204, seize => 0x4206, listen => 0x4208,
  get_mask => 0x420a, set_mask => 0x420b);
# PTRACE_O_TRACESYSGOOD, TRACEFORK, TRACECLONE and TRACEEXEC.
my $TRACE_OPTIONS = 0x1b;
my ($EVENT_EXEC, $EVENT_STOP, $SIGTRAP, $SYSCALL_STOP, $SIGSTOP) = (4, 128, 5, 0x85, 19);
my ($SA_RESTART, $SIG_IGN, $ERESTARTSYS, $NT_PRSTATUS, $ARM_SVC) = (0x10000000, 1, 512, 1, "\x01\0\0\xd4");
my ($SIGINT, $SIGQUIT, $EINTR, $ERESTARTNOHAND) = (2, 3, 4, 514);
# The time of a stop in the thread's own context, and until it has a core again.
my $STOP_SECONDS = 20e-6;

# By thread: its own signal mask, and the number of its stops since then, at the start and the end of the call.
my %delayed;

sub ptrace {
  my ($request, $thread, $address) = @_;
  return syscall($NUMBER->{ptrace}, $PTRACE{$request}, 0 + $thread, $address, $_[3]) == 0;
}

# It fails for threads that are traced already.
sub trace {
  my $pid = shift;
  ptrace('seize', $pid, 0, $TRACE_OPTIONS) or return 0;
  ptrace('seize', $_, 0, $TRACE_OPTIONS) for names("/proc/$pid/task");
  return 1;
}

$HANDLERS{sigaction} = sub {
  my ($pid, undef, undef, $action) = @_;
  my ($function, $flags) = unpack 'Q2', read_memory($pid, $action, 16);
  trace($pid) if $function > $SIG_IGN && !($flags & $SA_RESTART);
  return;
};

sub catches {
  my ($pid, $signal) = @_;
  return contents("/proc/$pid/status") !~ /^SigCgt:\s*(\w+)/m || hex($1) >> $signal - 1 & 1;
}

# Every Python process handles SIGINT, so such handlers are traced only when the signal is sent.
$HANDLERS{interrupt} = sub {
  trace($_) for grep { catches($_, $SIGINT) || catches($_, $SIGQUIT) } other_processes();
  return;
};

# In the grade `own`, this replaces the filter's rule for `kill`.
$HANDLERS{kill} = sub {
  my ($target, $signal) = unpack '(l x4)2', pack 'q2', @_[2, 3];
  return refused($EPERM) if $target == -1 || abs $target == $$;
  return $signal == $SIGINT || $signal == $SIGQUIT ? $HANDLERS{interrupt}->() : ();
};

sub registers {
  my $bytes = "\0" x 272;
  ptrace('registers', $_[0], $NT_PRSTATUS, my $vector = pack 'P Q', $bytes, length $bytes) or return;
  return unpack 'q*', $bytes;
}

# An ignored signal wakes a thread only if it is traced, and then fails calls such as epoll_wait. On arm64 their first argument is lost by now.
sub repeat_if_ignored {
  my ($thread, $signal) = @_;
  my ($result, $number) = (registers($thread))[10, 15];
  ptrace('poke_user', $thread, 8 * 10, -$ERESTARTNOHAND) if $ARCH eq 'x64' && $number >= 0 && $result == -$EINTR && !catches($thread, $signal);
}

# The number and the first arguments of the call that a signal has interrupted. On arm64, the kernel has set the thread back to the call.
sub interrupted_call {
  my $thread = shift;
  my @registers = registers($thread) or return;
  return read_memory($thread, $registers[32], 4) eq $ARM_SVC ? @registers[8, 0, 1] : () if $ARCH eq 'arm64';
  return $registers[10] == -$ERESTARTSYS ? @registers[15, 14, 13] : ();
}

# A signal must still interrupt a call that waits for something else: the `open` of a pipe, or an allowed `fcntl` or `ioctl`.
sub waited_for_supervisor {
  my $thread = shift;
  my ($number, @arguments) = interrupted_call($thread) or return 0;
  my (undef, $option, $name, $handler) = @{ $number >= 0 && $CALLS[$number] or return 0 };
  return $name !~ /^(?:fcntl|ioctl|clone)\z/ if $handler !~ /^open/;
  my ($path) = take_path($thread, $option, @arguments);
  return $path =~ $ignored || !-p $path;
}

sub unblock_signals {
  my ($thread, $key) = @_;
  my $state = delete $delayed{$key} or return;
  ptrace('set_mask', $thread, 8, $state->{mask});
}

sub resume_thread {
  my ($thread, $status) = @_;
  my $signal = $status >> 8 & 0xff;
  my $event = $status >> 16;
  return ptrace('listen', $thread, 0, 0) if $event == $EVENT_STOP && $signal != $SIGTRAP;
  if ($event == $EVENT_EXEC) {
    # The thread now has the id of its process.
    ptrace('event_message', $thread, 0, my $former = "\0" x 8);
    unblock_signals($thread, unpack 'Q', $former);
    return ptrace('detach', $thread, 0, 0);
  }
  if ($signal == $SYSCALL_STOP) {
    unblock_signals($thread, $thread) if ++$delayed{$thread}{stops} == 2;
  } elsif (!$event && $signal != $SIGSTOP && !$delayed{$thread} && waited_for_supervisor($thread)) {
    # The kernel queues a signal again if its tracer has blocked it.
    ptrace('get_mask', $thread, 8, $delayed{$thread}{mask} = "\0" x 8);
    ptrace('set_mask', $thread, 8, my $all = "\xff" x 8);
  } elsif (!$event) {
    repeat_if_ignored($thread, $signal);
  }
  ptrace($delayed{$thread} ? 'syscall' : 'cont', $thread, 0, $event || $signal == $SYSCALL_STOP ? 0 : $signal);
}

# Like wait4, it returns the id, the status and the resource usage of a process that has ended. It resumes the traced threads that have stopped.
sub next_exit {
  my $flags = shift;
  for (my $stops = 0; $stops < $MAX_BURST || $flags != $WNOHANG; $stops++) {
    my ($raw, $usage) = ("\0" x 4, "\0" x 144);
    my $pid = syscall $NUMBER->{wait4}, -1, $raw, $flags | $WALL, $usage;
    if ($pid <= 0 || ord $raw != 0x7f) {
      delete $delayed{$pid};
      return $pid, $raw, $usage;
    }
    my $start = now($CLOCK_PROCESS_CPUTIME);
    resume_thread($pid, unpack 'i', $raw);
    $watch_seconds += now($CLOCK_PROCESS_CPUTIME) - $start + $STOP_SECONDS;
  }
  # The other stops follow after the supervisor's other work.
  kill 'CHLD', $$;
  return 0;
}
