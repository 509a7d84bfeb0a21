# In the trial of `run --capture`, the client learns of each use of a path that capture.pl finds, and may withhold a file
# (../bubblewrap/trial-root.ts).

# Remembers the time that `describe_times` needs, before the overlay copies an entry.
sub keep_time {
  my ($path) = @_;
  my ($answer, $modified_ms) = extended_attributes($path) or return;
  $change_times{ $path =~ s{.*/}{}sr }{$path} //= [unpack('x' . (-d $path ? $BTIME_AT : $CTIME_AT) . ' q L', $answer), $modified_ms];
}

# Gives one of the project's first 1,000 small files a new change time, as a shard's copy has. A build tool that compares change times then
# runs its compiler in the trial too, so that the compiler is captured. The chmod changes no mode; it makes the overlay copy the file.
sub renew_change_time {
  my ($mode, $size) = (lstat $_[0])[2, 7];
  state $count;
  return unless -f _ && $size < 1 << 20 && $count++ < 1000;
  keep_time($_[0]);
  chmod $mode & 07777, $_[0];
}

# A shard's folders have their times only to the microsecond, so a cache that compares those is made again, as fontconfig's is.
sub round_time {
  my ($path) = @_;
  keep_time($path);
  my (undef, @times) = mode_and_times($path);
  $times[3] -= $times[3] % 1000;
  syscall $NUMBER->{utimensat}, $AT_FDCWD, $path, pack('q4', @times), 0 if !-l $path && (lstat _)[4] == $<;
}

sub set_up_trial {
  my ($answers, $questions) = @_;
  my $tell = sub { write_all($questions, 'to the client', "$_[0] $_[1]\0") };
  my %is_allowed;
  my $ask = sub {
    my ($use, $path) = @_;
    # What the command has written itself needs no question.
    if ($use eq 'replaced' || $use eq 'removed') { tell_use($use, $path); $is_allowed{$path} //= 1; return 1 }
    return $is_allowed{$path} //= do {
      $tell->('read', $path);
      sysread $answers, my $answer, 1 or exit 0;
      renew_change_time($path) if $answer eq 'y' && in_work($path);
      $answer eq 'y';
    };
  };
  follow_paths(undef, sub { round_time($_[1]) if $_[0] eq 'passed'; &$tell }, $ask);
}
