# What the supervisors of bubblewrap and of the grade `own` share. It is appended to their text, and uses their $NUMBER and %RLIMIT.

sub call {
  my ($name, @arguments) = @_;
  my $result = syscall $NUMBER->{$name}, @arguments;
  $result >= 0 or die "$name: $!\n";
  return $result;
}

sub set_limit {
  my ($name, $value) = @_;
  my $old = "\0" x 16;
  syscall $NUMBER->{prlimit}, 0, $RLIMIT{$name}, 0, $old;
  my (undef, $hard) = unpack 'Q2', $old;
  $value = $hard if $value > $hard;
  call('prlimit', 0, $RLIMIT{$name}, pack('Q2', $value, $name eq 'stack' ? $hard : $value), 0);
}

sub names {
  opendir my $folder, $_[0] or return;
  return grep { $_ ne '.' && $_ ne '..' } readdir $folder;
}

sub contents {
  open my $file, '<', $_[0] or return '';
  sysread $file, my $text, 4096;
  return $text // '';
}

sub write_all {
  my ($handle, $name, $bytes) = @_;
  for (my $at = 0; $at < length $bytes;) { $at += syswrite($handle, $bytes, length $bytes, $at) // die "cannot write $name: $!\n" }
}

# Protocol

sub report { write_all(\*STDOUT, 'to the agent', pack '(a N/a*)*', @_) }

sub read_exactly {
  my ($size, $bytes) = (shift, '');
  # The end of the input means that the agent is gone. The command's processes end with the supervisor.
  sysread(STDIN, $bytes, $size - length $bytes, length $bytes) or exit 0 while length $bytes < $size;
  return $bytes;
}

sub receive { split /\0/, read_exactly(unpack 'N', read_exactly(4)), -1 }

# Removes a list that is preceded by its length from the front of the fields.
sub take_list { my $fields = shift; splice @$fields, 0, shift @$fields }
