# Pseudo-terminals: that of an entered command, and that of a command whose user has one.

my ($O_RDWR, $O_NOCTTY, $IUTF8) = (2, 0x100, 0x4000);
my ($TCGETS, $TCSETS, $TIOCSCTTY, $TIOCSWINSZ) = (0x5401, 0x5402, 0x540e, 0x5414);
my ($TIOCGPTN, $TIOCSPTLCK, $NOTIF_ADDFD) = (0x80045430, 0x40045431, 0x40182103);
my ($LOOK_SECONDS, $PATIENT_LOOKS, $MAX_READS) = (0.5, 20, 30);
my %WAITING_CALLS = $ARCH eq 'x64'
  ? (0 => 'read', 19 => 'read', 7 => 'poll', 271 => 'ppoll', 23 => 'select', 270 => 'select', 232 => 'epoll', 281 => 'epoll', 202 => 'futex', 61 => 'wait', 247 => 'wait')
  : (63 => 'read', 65 => 'read', 73 => 'ppoll', 72 => 'select', 22 => 'epoll', 98 => 'futex', 260 => 'wait', 95 => 'wait');
# Only another task of the command makes these descriptors ready.
my $INNER_DESCRIPTOR = qr/^(?:pipe:|anon_inode:\[(?:eventfd|signalfd)\])/;
# When to look at the command next, how much more often it has only listened to the terminal than not, and whether it certainly waits for input.
my ($look_at, $idle_looks, $has_waited);
# The tasks' counts of context switches at the last look, if only input could wake them then.
my $stuck_at;
# The tasks that have set an alarm, which /proc does not show.
my %has_alarm;
$HANDLERS{alarm} = sub {
  my ($pid, $is_timer, $first, $value) = @_;
  return if !$input_terminal || $is_timer && $first;
  $has_alarm{$pid} = $is_timer ? $value && read_memory($pid, $value + 16, 16) =~ /[^\0]/ : $first & 0xffffffff;
  return;
};
# How many ends of file the command has got.
my $reads;

sub resize { ioctl $_[0], $TIOCSWINSZ, my $size = pack 'S4', @_[1, 2], 0, 0 }

# The full sandbox has a devpts of its own, so it has no terminal of the machine.
sub open_terminal {
  my ($number, $settings) = ("\0" x 4, "\0" x 64);
  sysopen my $master, '/dev/ptmx', $O_RDWR | $O_NOCTTY or die "cannot open a terminal: $!\n";
  ioctl $master, $TIOCSPTLCK, $number;
  ioctl $master, $TIOCGPTN, $number;
  sysopen my $slave, '/dev/pts/' . unpack('L', $number), $O_RDWR | $O_NOCTTY or die "cannot open a terminal: $!\n";
  resize($master, @_);
  ioctl $slave, $TCGETS, $settings;
  substr $settings, 0, 4, pack 'L', unpack('L', $settings) | $IUTF8;
  ioctl $slave, $TCSETS, $settings;
  return ($master, $slave);
}

sub start_terminal {
  ($input_master, $input_terminal) = open_terminal(24, 80);
  ($look_at, $idle_looks, $has_waited, $stuck_at, $reads, %has_alarm) = now() + $LOOK_SECONDS;
  ioctl $input_master, $FIONBIO, my $on = pack 'i', 1 or die "cannot prepare the terminal: $!\n";
}

# The user's screen would show what the command writes to the terminal. Returns whether there was something.
sub log_terminal {
  sysread $input_master, my $bytes, 65536 or return;
  add_to_log($bytes =~ s/\r\n/\n/gr);
  return 1;
}

# Answers an open of /dev/tty. A controlling terminal would instead end the background processes together with the first one.
sub lend_terminal {
  my $flags = shift;
  sysopen my $terminal, '/proc/self/fd/' . fileno $input_terminal, $flags & ~$O_CLOEXEC | $O_NOCTTY or return;
  my $added = syscall $IOCTL, $listener, $NOTIF_ADDFD, pack 'Q x4 L x4 L', $call_id, fileno $terminal, $flags & $O_CLOEXEC;
  return $added < 0 ? () : $added;
}

# A process that has started a session has a terminal of its own, or none.
sub session_of { (contents("/proc/$_[0]/stat") =~ /.*\) \S \d+ \d+ (\d+)/s)[0] }

sub command_processes { $$ == 1 ? other_processes() : descendants() }

# Returns whether the call of a sleeping task may end by itself, and the descriptors for which it waits.
sub awaited_descriptors {
  my ($pid, $name, @given) = @_;
  return 0 if $name eq 'wait';
  return $given[3] if $name eq 'futex';
  return 0, $given[0] if $name eq 'read';
  return !($given[3] & 0x80000000), contents("/proc/$pid/fdinfo/$given[0]") =~ /^tfd:\s*(\d+)/mg if $name eq 'epoll';
  if ($name =~ /poll/) {
    return $name eq 'poll' ? !($given[2] & 0x80000000) : $given[2], unpack '(i x4)*', read_memory($pid, $given[0], 8 * ($given[1] & 0xff));
  }
  return 1 if $name ne 'select' || !$given[1];
  my $set = read_memory($pid, $given[1], 8);
  return $given[4] || $given[0] > 64, grep { $_ < $given[0] && vec $set, $_, 1 } 0 .. 63;
}

# Returns whether a task listens to the terminal while none works, and a value for $stuck_at.
sub listens_to_terminal {
  my $terminal = readlink '/proc/self/fd/' . fileno $input_terminal;
  my ($listens, $may_wake, $switches);
  for my $pid (command_processes()) {
    $may_wake ||= contents("/proc/$pid/timers") ne '';
    for my $thread (names("/proc/$pid/task")) {
      my $task = "/proc/$pid/task/$thread";
      my ($state, $count) = contents("$task/status") =~ /^State:\s*(\w).*^voluntary\S+\s*(\d+)/ms;
      next if $state eq 'Z';
      my ($number, @given) = split ' ', contents("$task/syscall");
      my $name = $WAITING_CALLS{$number};
      # A task also sleeps while the supervisor has its call.
      return if $state ne 'S' || $number eq 'running' || !$name && $number && $CALLS[$number];
      my ($is_timed, @descriptors) = awaited_descriptors(0 + $pid, $name, map { hex } @given);
      my @awaited = map { readlink "/proc/$pid/fd/$_" } @descriptors;
      $listens ||= grep { $_ eq $terminal } @awaited;
      $may_wake ||= $is_timed || $has_alarm{$thread} || grep { $_ ne $terminal && !/$INNER_DESCRIPTOR/ } @awaited;
      $switches .= " $count";
    }
  }
  return $listens, $listens && !$may_wake && $switches;
}

# Nobody can type, so each read gets an end of file. A command that keeps asking would never end.
sub end_input {
  vec(my $unread = '', fileno $input_terminal, 1) = 1;
  return if select $unread, undef, undef, 0;
  syswrite $input_master, "\4";
  kill $reads > 2 * $MAX_READS ? 'KILL' : 'HUP', command_processes() if ++$reads > $MAX_READS;
}

# Returns the seconds until the next call.
sub watch_terminal {
  my $rest = $look_at - now();
  return $rest if $rest > 0;
  unless ($has_waited) {
    my ($listens, $switches) = listens_to_terminal();
    $idle_looks += $listens ? 1 : $idle_looks && -1;
    # The tasks are read one after the other, so one look may miss a task that has woken another.
    $has_waited = $switches && $switches eq $stuck_at;
    $stuck_at = $switches;
  }
  end_input() if $has_waited;
  $rest = $has_waited ? $TICK_SECONDS : $LOOK_SECONDS;
  $look_at = now() + $rest;
  return $rest;
}

# A command with a timer may end without input, or wait for ever. Only its user can tell.
sub terminal_use { !$input_terminal ? () : $has_waited ? 'terminal' : $idle_looks >= $PATIENT_LOOKS ? 'listening' : () }
