# The part of supervisor.pl, to which it is appended, that corrects two faults of an ordinary user's overlay. The kernel refuses to rename a
# folder of the layers, and gives a hard link to one of their files another inode number than the file. So each rename and link waits for
# the supervisor, which first rebuilds such a folder or file in the overlay's writable part. The kernel then performs the command's own call.

sub watch_calls {
  my $filter = shift;
  my $program = pack 'S x6 P', length($filter) / 8, $filter;
  # From Linux 5.19 on, a signal need not interrupt a call that the supervisor has received.
  my $listener = syscall $NUMBER->{seccomp}, $SET_MODE_FILTER, $NEW_LISTENER | $WAIT_KILLABLE, $program;
  $listener = call('seccomp', $SET_MODE_FILTER, $NEW_LISTENER, $program) if $listener < 0;
  open $overlay_calls, '<&=', $listener or die "seccomp: $!\n";
}

sub receive_call {
  ioctl $overlay_calls, $NOTIF_RECV, my $call = "\0" x 80 or return;
  my ($id, $pid, $number, @arguments) = unpack 'Q L x4 l x12 q5', $call;
  @arguments = ($AT_FDCWD, $arguments[0], $AT_FDCWD, $arguments[1]) if $number == $NUMBER->{rename} || $number == $NUMBER->{link};
  my $is_link = $number == $NUMBER->{link} || $number == $NUMBER->{linkat};
  my $is_exchange = $number == $NUMBER->{renameat2} && $arguments[4] & $RENAME_EXCHANGE;
  push @waiting_calls, [$id, path_of($pid, @arguments[0, 1]), path_of($pid, @arguments[2, 3]), $is_exchange, $is_link, $pid];
}

# The absolute path, without links among its folders, that a process has given as a descriptor and the address of a name.
sub path_of {
  my ($pid, $base, $address) = @_;
  open my $memory, '<', "/proc/$pid/mem" or return '';
  sysseek $memory, $address, 0;
  sysread $memory, my $bytes, 4096;
  my $path = unpack 'Z*', $bytes;
  $base = unpack 'l', pack 'q', $base;
  $path = "/proc/$pid/" . ($base == $AT_FDCWD ? 'cwd' : "fd/$base") . "/$path" if $path !~ m{^/};
  $path =~ s{^/(?:proc/self|dev(?=/fd/))/}{/proc/$pid/};
  my ($parent, $name) = $path =~ m{^(.*/)(?!\.\.?/*\z)([^/]+)/*\z}s or return '';
  sysopen my $folder, $parent, $O_PATH or return '';
  return readlink('/proc/self/fd/' . fileno $folder) . "/$name";
}

sub in_layers {
  my $path = shift;
  return grep { lstat("/corpgrid/layers/$_" . substr $path, length '/work') } names('/corpgrid/layers');
}

# Answers the waiting calls in order, up to one that needs a rebuild. That may copy much, so the supervisor must stay free to suspend it.
sub serve_calls {
  while (@waiting_calls && !$rebuilder) {
    my (undef, $from, $to, $is_exchange, $is_link, $pid) = @{ $waiting_calls[0] };
    if ($from !~ m{^/work/} || $to !~ m{^/work/}) { answer_call(0); next }
    # `git clone` fails if the inode number changes during the call. After this error it copies the file.
    if ($is_link && contents("/proc/$pid/comm") eq "git\n" && in_layers($from)) { answer_call($EXDEV); next }
    my @folders = $is_link ? () : grep { !-l && -d _ && in_layers($_) } $from, $is_exchange ? $to : ();
    my $is_first_link = $is_link && (lstat $from)[3] == 1 && -f _;
    if (!@folders && !($is_first_link && -s _ > 1 << 20)) {
      renumber($from, $to) if $is_first_link;
      answer_call(0);
      next;
    }
    $rebuilder = fork;
    if (!defined $rebuilder) { answer_call(0 + $!) }
    elsif ($rebuilder == 0 && $is_link) { renumber($from, $to); exit 0 }
    elsif ($rebuilder == 0) { exit((grep { rebuild($_) } @folders) ? $STALE_FOLDER : 0) }
  }
}

sub answer_call {
  my $errno = shift;
  ioctl $overlay_calls, $NOTIF_SEND, my $answer = pack 'Q x8 l L', shift(@waiting_calls)->[0], -$errno, $errno ? 0 : $NOTIF_CONTINUE;
}

# The rebuilder's exit code is 0, $STALE_FOLDER or an errno.
sub end_rebuild {
  my $code = $_[0] & 0x7f ? $EIO : $_[0] >> 8;
  $rebuilder = undef;
  $has_stale_folder = 1 if $code == $STALE_FOLDER;
  answer_call($code == $STALE_FOLDER ? 0 : $code);
}

sub move {
  my ($from, $to) = @_;
  return syscall($NUMBER->{renameat2}, $AT_FDCWD, $from, $AT_FDCWD, $to, 0, $OWN_CALL) == 0;
}

sub beside { $_[0] =~ s{[^/]+\z}{.corpgrid-rebuilt-$$}r }

# Gives a file the inode number that its links will have.
sub renumber {
  my ($file, $link) = (shift, beside(shift));
  syscall($NUMBER->{linkat}, $AT_FDCWD, $file, $AT_FDCWD, $link, 0, $OWN_CALL) == 0 or return;
  # The kernel refuses to rename one link of a file over another.
  (lstat $link)[1] != (lstat $file)[1] && unlink($file) ? move($link, $file) : unlink $link;
}

# Returns whether a process has the old folder open.
sub rebuild {
  my $folder = shift;
  my $beside = beside($folder);
  my $is_open = 0;
  if (!move($folder, $beside)) {
    return 0 if $! != $EXDEV;
    my @handles = map { my $pid = $_; "/proc/$pid/cwd", map { "/proc/$pid/fd/$_" } names("/proc/$pid/fd") } other_processes();
    $is_open = grep { index(readlink($_) . '/', "$folder/") == 0 && -d } @handles;
    copy_up($folder);
    move_tree($folder, $beside);
  }
  move($beside, $folder) or exit 0 + $!;
  return $is_open;
}

# This step takes the time and the disk space, and changes nothing that a program sees.
sub copy_up {
  my $path = shift;
  return if -l $path;
  if (-d _) { copy_up("$path/$_") for names($path) }
  else { chown -1, -1, $path or $! == $ENOENT or $! == $EACCES or exit 0 + $! }
}

sub move_tree {
  my ($from, $to, $statx) = (@_, "\0" x 256);
  return if move($from, $to) || $! == $ENOENT;
  my $errno = 0 + $!;
  !-l $from && -d _ or exit $errno;
  syscall $NUMBER->{statx}, $AT_FDCWD, $from, 0, $STATX_BASIC, $statx;
  my ($mode, @times) = unpack 'x28 S x34 q L x36 q L', $statx;
  chmod 0700, $from and mkdir $to or exit 0 + $!;
  until (rmdir $from) {
    $! == $ENOTEMPTY or exit 0 + $!;
    move_tree("$from/$_", "$to/$_") for names($from);
  }
  chmod $mode & 07777, $to;
  syscall $NUMBER->{utimensat}, $AT_FDCWD, $to, pack('q4', @times), 0;
}
