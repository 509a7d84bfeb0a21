# The part of supervisor.pl, to which it is appended, that serves the commands that users enter. They are forked like the main one, and so
# have its confinement. Nothing that they do may block the supervisor. entered-process.ts is the other end of the protocol.

sub enter {
  my ($environment, $folder, $file_limit, $id, $rows, $columns, @argv) = @_;
  my ($command, @streams) = { id => pack('N', $id), unwritten => '', may_report => 0 };
  @argv = (grep({ -x } '/bin/bash', '/usr/bin/bash'), '/bin/sh')[0] unless @argv;
  $command->{pid} = eval {
    if ($rows) {
      (my $master, @streams[0 .. 2]) = (open_terminal($rows, $columns))[0, 1, 1, 1];
      $command->{$_} = $master for 'terminal', 'input';
      $command->{outputs}{O} = $master;
    } else {
      pipe $streams[0], $command->{input} and pipe $command->{outputs}{O}, $streams[1] and pipe $command->{outputs}{E}, $streams[2]
        or die "pipe: $!\n";
    }
    fcntl $_, $F_SETFL, $O_NONBLOCK for $command->{input}, values %{ $command->{outputs} };
    start(\@argv, [@$environment, $rows ? (TERM => 'xterm-256color') : ()], $folder, $file_limit, undef, @streams);
  };
  # The child must not go on as a second supervisor.
  $$ == 1 or exit 126;
  if ($command->{pid}) { $entered{$id} = $command; $entered_sessions{ $command->{pid} } = 1; return }
  report('E', "$command->{id}corpgrid: $@");
  report('X', "$command->{id}126");
}

# Reports one chunk of an output, and returns whether there was one.
sub relay_entered {
  my ($command, $letter) = @_;
  my $output = $command->{outputs}{$letter} or return 0;
  my $size = sysread $output, my $bytes, 65532;
  if ($size) { report($letter, $command->{id} . $bytes) }
  elsif (defined $size || $! != $EAGAIN) { delete $command->{outputs}{$letter} }
  return $size;
}

# As with ssh, pipes are read to their end, and a terminal is closed when its command has exited.
sub has_ended { defined $_[0]{status} && ($_[0]{terminal} || !%{ $_[0]{outputs} }) }

# Passes on what is left in the pipes, which hold 64 KiB each, or in the terminal, and closes them.
sub end_entered {
  my $command = delete $entered{ $_[0] };
  my $status = $command->{status};
  # Before its input is closed, which would look like a complete one.
  unless (defined $status) { kill $_, -$command->{pid}, $command->{pid} for 'HUP', 'CONT' }
  for my $letter ('O', 'E') { for (1 .. 64) { relay_entered($command, $letter) or last } }
  my $code = !has_ended($command) ? '' : $status & 0x7f ? 128 + ($status & 0x7f) : $status >> 8;
  report('X', $command->{id} . $code);
}

sub tell_entered {
  my ($message, $id, @fields) = @_;
  my $command = $entered{$id} or return;
  my $terminal = $command->{terminal};
  $command->{owes_reply} = 1 if $message =~ /input/;
  if ($message eq 'input') { $command->{unwritten} .= pack 'H*', $fields[0] }
  elsif ($message eq 'end-input') { $terminal ? ($command->{unwritten} .= "\cD") : ($command->{ends_input} = 1) }
  elsif ($message eq 'resize') { resize($terminal, @fields) if $terminal }
  elsif ($message eq 'more') { $command->{may_report} += 1 }
  elsif ($message eq 'hang-up') { end_entered($id) }
}

sub serve_entered {
  for my $id (keys %entered) {
    my $command = $entered{$id};
    # A terminal that no process has open would be reported as ready for ever.
    delete $command->{input} if $command->{terminal} && !%{ $command->{outputs} };
    if (length $command->{unwritten}) {
      my $size = $command->{input} && syswrite $command->{input}, $command->{unwritten};
      # Input that nobody can read any more is dropped.
      substr $command->{unwritten}, 0, $size // ($command->{input} && $! == $EAGAIN ? 0 : length $command->{unwritten}), '';
    }
    unless (length $command->{unwritten}) {
      report('T', $command->{id}) if delete $command->{owes_reply};
      delete $command->{input} if $command->{ends_input};
    }
    # The agent asks for more once for each report. Both outputs are read, so that neither can starve the other.
    if ($command->{may_report} > 0) { $command->{may_report} -= grep { relay_entered($command, $_) } 'O', 'E' }
    end_entered($id) if has_ended($command);
  }
}

sub is_entered { $entered_sessions{ contents("/proc/$_[0]/stat") =~ /.*\) \S+ \d+ \d+ (\d+)/s ? $1 : 0 } }

# A timer that sends SIGCONT would end a suspension. An entered command can create one, and so can a thread that changes the request
# after the supervisor has checked it. Killing only its process would let another replace it.
sub enforce_suspension {
  kill 'KILL', -1 if grep { my $timers; open $timers, '<', "/proc/$_/timers" and grep { m{^signal: 18/} } <$timers> } other_processes();
}
