# Records what a command missed, with the kinds of contract/agent/watch-record.ts. A listener does not learn the result of a call, so the
# supervisor looks up each new path itself before it lets the call continue. The record decides nothing, so a command gains nothing by
# changing a path in between.

my ($ACCESS_MODE, $O_WRONLY, $O_CREAT, $O_EXCL_OR_TRUNC, $O_APPEND) = (3, 1, 0x40, 0x280, 0x400);
my $READ_OR_EXECUTE = 5;
my ($READ_FILE, $READ_DIR, $MAKE_REG) = (0x4, 0x8, 0x100);
# How a command has used a path. A higher value says more surely that it wanted the contents.
my ($OVERWRITES, $CHECKS, $APPENDS, $READS) = (0, 1, 2, 3);
# Each area of a record has this many bytes, so that the searches of a compiler cannot displace the files of the project.
my ($AREA_BYTES, $ENTRY_BYTES, $MAX_PATH, $MAX_NAMES, $MAX_SEEN_BYTES) = (48_000, 40, 1024, 300, 4_000_000);
my $MAX_SPARED = 50;
# The time of a call in the caller's own context, which the supervisor cannot measure.
my $SWITCH_SECONDS = 3e-6;

# The kernel's files, and what the C library and Python look for in every run.
my $ROUTINE = qr{^/(?:proc|sys|dev|run|corpgrid|usr/(?:lib|share)/locale[^/]*|etc/ld\.so\.\w+)(?:/|\z)};
my $ROUTINE_PART = qr{/(?:__pycache__|glibc-hwcaps|__init__\.[^/]*so\z)};
my $SOFTWARE = qr{^/(?:usr|s?bin|lib[^/]*)/(?!local/(?:etc|share)/)};
my $PYTHON_ARCHIVE = qr{/python\d+t?\.zip\z};
# Where libraries find the local time zone. Some sandboxes set TZ to UTC instead.
my $TIME_ZONE = qr{^/etc/(?:localtime|timezone)\z|/zoneinfo/UTC\z};

# $work is empty if the command is not watched. %allowed has the rights of Landlock's rules by their paths.
my ($work, $ignored, $unvisited, %allowed);
# By path: whether it was examined, and the use of a missing one.
my (%seen, %missing);
# By last name: the missing paths of installed software, or 1 if the search for that name has ended in another folder.
my %searches;
my (%tries_below, %zone_reads);
# By folder: the paths in the spare area. By kind and folder: the detail of a summary.
my (%spared, %summaries);
my (%entries, %unread, %area_bytes, $seen_bytes, $is_bounded, $was_absolute, @last_listed);
# By thread: the path that it checked last, how often in a row and in which form, and the `attributes` of the folders that it listed for modules.
my (%last_checked, %checks, %checked_absolute, %imported);

sub set_up_record {
  ($work, my @ignored_folders) = @_;
  my $folders = join '|', map { quotemeta } @ignored_folders;
  $unvisited = $folders && qr{^(?:$folders)(?:/|\z)};
  $ignored = $folders ? qr{$ROUTINE|$unvisited} : $ROUTINE;
}

# Further mount points of folders in the working directory, each with that folder.
my %aliases;

sub set_up_aliases { %aliases = @_ }

sub unaliased {
  my $path = shift;
  index("$path/", "$_/") == 0 and return $aliases{$_} . substr $path, length for keys %aliases;
  return $path;
}

sub in_work { index("$_[0]/", "$work/") == 0 }

sub has_room {
  my ($area, $text) = @_;
  my $bytes = $area_bytes{$area} + $ENTRY_BYTES + length $text;
  return $area_bytes{$area} = $bytes if $bytes <= $AREA_BYTES;
  $is_bounded = 1;
  return 0;
}

sub note {
  my $entry = join "\0", @_;
  return if !$work || $entries{$entry};
  if (has_room($_[0], $entry)) { $entries{$entry} = 1 }
  elsif ($_[0] eq 'listed') { summarize_folder('walked', $_[1]) }
  return;
}

# The folder stands for paths that have no room. If such folders are too many, the deepest give way to their parents.
sub summarize_folder {
  $summaries{ join "\0", @_ } //= '';
  while (keys %summaries > $MAX_NAMES) {
    my ($depth) = sort { $b <=> $a } map { tr{/}{} } keys %summaries;
    for my $deepest (grep { tr{/}{} == $depth } keys %summaries) {
      delete $summaries{$deepest};
      $summaries{ $deepest =~ s{/[^/]*\z}{}r } = 'below';
    }
  }
}

sub nearest_folder {
  my $folder = shift;
  1 while !-d $folder && $folder =~ s{/[^/]*\z}{};
  return $folder;
}

# For a missing path whose area is full. The files of one folder must not displace the few paths of the others.
sub has_spare_room {
  my $path = shift;
  my $folder = nearest_folder($path);
  my $group = in_work($path) ? $folder : $folder =~ s{^(/[^/]*/[^/]*).*}{$1}sr;
  return ++$spared{$group} if $spared{$group} < $MAX_SPARED && has_room('spare', $path);
  summarize_folder('searched', $folder);
  return 0;
}

# The absolute path that a call names, followed by its later arguments. It takes the parameters of a handler.
sub take_path {
  my ($pid, $has_folder) = splice @_, 0, 2;
  my $folder = $has_folder ? shift : $AT_FDCWD;
  my $path = read_text($pid, shift);
  return if $path eq '';
  unless ($was_absolute = substr($path, 0, 1) eq '/') {
    my $start = readlink folder_link($pid, $folder) or return;
    $path = "$start/$path";
  }
  return %aliases ? unaliased($path) : $path, @_;
}

# Whether Landlock gives this right, or by default that to read. Its rules belong to files, so a link counts as its target.
sub is_allowed {
  my ($path, $right) = @_;
  $right //= -d $path ? $READ_DIR : $READ_FILE;
  my $real = real_path($path) // return 1;
  return 1 if rights_above($real) & $right;
  state $has_targets;
  unless ($has_targets++) { $allowed{ real_path($_) // $_ } |= $allowed{$_} for keys %allowed }
  return rights_above($real) & $right;
}

sub real_path {
  sysopen my $file, $_[0], $O_PATH or return;
  return readlink '/proc/self/fd/' . fileno $file;
}

sub rights_above {
  my $path = shift;
  my $rights = 0;
  do { $rights |= $allowed{$path} } while $path =~ s{/[^/]*\z}{};
  return $rights;
}

# The Python worker gives this mode to a file that stands for an unsent one, of which only the name and the size are known.
sub is_stand_in { ((stat $_[0])[2] & 0177777) == 0100200 }

# Only the first use of a path shows whether the command was given it.
sub examine {
  my ($path, $use) = @_;
  return note('missing', $path) if $use >= $APPENDS && in_work($path) && is_stand_in($path);
  if ($seen{$path}) {
    $missing{$path} = $READS if $use == $READS && $missing{$path} && ($missing{$path} == $APPENDS || !-e $path);
    $missing{$path} = $APPENDS if $use == $APPENDS && $missing{$path} == $CHECKS && !-e $path;
    # Landlock lets a command check a file that it cannot open.
    return unless %allowed && $use == $READS && $seen{$path}++ == 1 && -e $path;
  }
  forget_seen() if ($seen_bytes += 300 + 3 * length $path) > $MAX_SEEN_BYTES;
  $seen{$path} ||= 1;
  return if $use == $OVERWRITES || $path =~ $ignored || $path =~ $ROUTINE_PART;
  # Of a program's cache, only the absence of its whole folder is recorded. A captured command may have a part of it.
  my $is_captured = $work ne '/work' && !%allowed;
  return examine("$1", $READS) if !$is_captured && $path =~ m{^(.*?/\.cache/[^/]+)/}s && $path !~ m{/\.cache/.*sandbox-}s;
  my $name = substr $path, 1 + rindex $path, '/';
  if (-e $path && !(%allowed && $use == $READS && !is_allowed($path))) {
    for my $earlier (ref $searches{$name} ? @{ $searches{$name} } : ()) {
      $area_bytes{software} -= $ENTRY_BYTES + length $earlier if delete $missing{$earlier};
    }
    $searches{$name} = 1;
    return;
  }
  $path = summarized($path) if $path =~ $SOFTWARE || $path =~ m{^/(?:etc/|tmp/\.)};
  my $area = in_work($path) ? 'work' : $path =~ $SOFTWARE ? 'software' : 'other';
  return if $missing{$path} || $area eq 'software' && $searches{$name} == 1 || length $path > $MAX_PATH;
  return unless has_room($area, $path) || $area ne 'software' && has_spare_room($path);
  push @{ $searches{$name} }, $path if $area eq 'software';
  $missing{$path} = $use;
}

# A class loader tries hundreds of names below a folder that does not exist. After the first few, that folder stands for them.
sub summarized {
  my $path = my $top = shift;
  $top = $1 while $top =~ m{^(.+)/}s && !-e $1;
  return ++$tries_below{$top} > 8 && !in_work($path) ? $top : $path;
}

sub forget_seen {
  %seen = %searches = %tries_below = ();
  $seen_bytes = 0;
}

# A new file needs its folder. The outermost missing one may be the user's, which was not sent.
sub examine_folder_of {
  my $path = shift;
  my $missing;
  $missing = $path while $path =~ s{/+[^/]+/*\z}{} && in_work($path) && !-e $path;
  return defined $missing ? examine($missing, $CHECKS) : ();
}

sub check_creation {
  examine_folder_of($_[0]);
  return check_right_to_create($_[0]);
}

sub check_right_to_create {
  my $path = shift;
  return if !%allowed || $path =~ $ignored || -e $path;
  return if is_allowed($path =~ s{[^/]+/*\z}{}r, $MAKE_REG);
  on_denied($path);
  return note('denied', $path);
}

# A file in /tmp or a hidden folder that is written and never read may be a result (leftovers.ts).
sub follow_temporary {
  my ($path, $flags) = @_;
  return if in_work($path);
  $path =~ s{/\.?(?=/)}{}g;
  if (($flags & $ACCESS_MODE) != $O_WRONLY) { delete $unread{$path} }
  elsif (keys %unread < $MAX_NAMES) { $unread{$path} = 1 }
}

# Python opens the time zone once when it starts, whether or not its program needs it.
sub note_time_zone {
  my $pid = shift;
  note('timeZone', '', !$zone_reads{$pid}++ && is_python($pid) ? 'start' : '') unless $entries{"timeZone\0\0"};
}

sub is_python { readlink("/proc/$_[0]/exe") =~ m{/(?:python|pypy)[^/]*\z} }

sub opened {
  my ($pid, $path, $flags) = @_;
  note_time_zone($pid) if $path =~ $TIME_ZONE;
  check_creation($path) if $flags & $O_CREAT;
  follow_temporary($path, $flags) if index($path, '/tmp/') >= 0;
  my $only_checks = ($flags & $ACCESS_MODE) == $O_WRONLY || $flags & $O_PATH;
  examine($path, $flags & $O_EXCL_OR_TRUNC ? $OVERWRITES : $only_checks && $flags & $O_APPEND ? $APPENDS : $only_checks ? $CHECKS : $READS);
  return;
}

$HANDLERS{open} = sub {
  my $pid = $_[0];
  my ($path, $flags) = &take_path or return;
  return opened($pid, $path, $flags);
};

$HANDLERS{open_how} = sub {
  my ($path, $how) = take_path(@_) or return;
  return opened($_[0], $path, unpack 'Q', read_memory($_[0], $how, 8));
};

# For `is_import`.
sub count_check {
  my ($pid, $path) = @_;
  %last_checked = %checks = %checked_absolute = %imported = () if keys %last_checked > 256;
  $checks{$pid} = $last_checked{$pid} eq $path ? $checks{$pid} + 1 : 1;
  $last_checked{$pid} = $path;
  $checked_absolute{$pid} = $was_absolute;
}

$HANDLERS{look} = sub {
  my $pid = $_[0];
  my ($path, $rights) = &take_path or return;
  note('missing', $path) if $CALLS[$call_number][2] =~ /access/ && $rights & $READ_OR_EXECUTE && in_work($path) && is_stand_in($path);
  count_check($pid, $path);
  note('timeZone', '', '') if $path =~ $TIME_ZONE;
  revise_listing($path) if @last_listed;
  examine($path, $CHECKS) unless $seen{$path};
  return;
};

$HANDLERS{create} = $HANDLERS{open_new} = sub {
  my ($path) = &take_path or return;
  return check_creation($path);
};

$HANDLERS{symlink} = sub { $HANDLERS{create}->(@_[0, 1, 3, 4]) };

$HANDLERS{move} = sub {
  my ($path) = take_path(@_[0, 1], @_[3 + $_[1] .. $#_]);
  examine_folder_of($path) if defined $path;
  return $HANDLERS{overlay} ? $HANDLERS{overlay}->(@_) : ();
};

$HANDLERS{bind} = sub {
  my ($pid, undef, undef, $address) = @_;
  my ($family, $path) = unpack 'S Z*', read_memory($pid, $address, 110);
  return $family == $AF_UNIX && $path =~ m{^/} ? check_creation($path) : ();
};

$HANDLERS{execute} = sub {
  my ($path) = &take_path or return;
  examine($path, $READS);
  return $path =~ $SOFTWARE && -f $path ? note('started', $path) : ();
};

# Python checks a folder three times before it first lists it for modules, and once before it lists it again after a change.
sub is_import {
  my ($pid, $folder) = @_;
  my $checks = delete $checks{$pid};
  return 0 if !is_python($pid) || !$checked_absolute{$pid} || !in_work($last_checked{$pid});
  return 0 if (stat $last_checked{$pid})[1] != (stat $folder)[1];
  my $version = attributes($folder);
  return 0 if $checks < (($imported{$pid}{$folder} // $version) eq $version ? 3 : 1);
  return 0 if $folder ne $work && $folder ne unaliased(readlink "/proc/$pid/cwd") && !grep { /\.(?:py|so)\z/ } names($folder);
  return $imported{$pid}{$folder} = $version;
}

# The flags of an open folder, in octal digits. Undefined once its listing has begun.
sub flags_at_start { (contents($_[0] =~ s{/fd/}{/fdinfo/}r) =~ /^pos:\s*0\nflags:\s*(\d+)/)[0] }

$HANDLERS{list} = sub {
  my ($pid, undef, $descriptor) = @_;
  my $link = folder_link($pid, $descriptor);
  my $folder = unaliased(readlink $link);
  return if !in_work($folder) || $entries{"listed\0$folder"};
  # Only the start of a listing counts. The Python worker marks the scans for its own outputs with O_APPEND.
  my $flags = flags_at_start($link) // return;
  return if oct($flags) & $O_APPEND;
  return if is_import($pid, $folder);
  @last_listed = ($folder, $call_count);
  return note('listed', $folder);
};

# importlib.metadata lists the script's folder, and turns at once to the next entry of sys.path, which is the standard library's archive.
sub revise_listing {
  my ($folder, $count) = splice @last_listed;
  delete $entries{"listed\0$folder"} if $call_count - $count < 4 && $_[0] =~ $PYTHON_ARCHIVE;
}

$HANDLERS{refuse} = sub { refused($_[1]) };

sub refused {
  note('refused', $CALLS[$call_number][2]);
  return -$_[0];
}

# The entries for a folder that was listed.
sub with_names {
  my $folder = shift;
  return if -l $folder || !-d _;
  my @names = sort grep { !/^\./ && $_ ne '__pycache__' } names($folder);
  my $bytes = $area_bytes{present} + @names * ($ENTRY_BYTES + length($folder) - length $work) + length join '', @names;
  return join "\0", 'listed', $folder, 0 + @names if @names > $MAX_NAMES || $bytes > $AREA_BYTES;
  $area_bytes{present} = $bytes;
  return "listed\0$folder", map { "present\0$folder/$_" } @names;
}

# A folder or hidden file outside the working directory that a program reads and then creates is its cache or its default settings.
sub was_created {
  my $path = shift;
  return 0 if !-e $path || %allowed && !is_allowed($path);
  return $missing{$path} < $READS || !in_work($path) && (-d $path || $path =~ m{/\.\w[^/]*(?!.*/tmp/)});
}

# The innermost existing folder of each missing path in the working directory. The agent knows which of them it has provided.
sub nearest_folders {
  my %folders = map { nearest_folder($_) => 1 } grep { in_work($_) } keys %missing;
  return sort keys %folders;
}

# Returns the reports of the record, and starts a new one.
sub take_record {
  return unless $work;
  my @record = (
    map({ (was_created($_) ? 'created' : 'missing') . "\0$_" } sort { in_work($b) <=> in_work($a) || $a cmp $b } keys %missing),
    map({ /^listed\0(.*)/s ? with_names("$1") : $_ } reverse sort keys %entries),
    map({ "made\0$_" } nearest_folders(), map { /^listed\0(.*)/s } keys %entries),
    map({ s{\0\z}{\0/}r . "\0$summaries{$_}" } sort keys %summaries),
    map({ "unread\0$_" } keys %unread),
    $is_bounded ? "incomplete\0bound\0summarized" : (),
    $has_hidden ? "incomplete\0hidden" : (),
    "seconds\0" . ($watch_seconds + $call_count * $SWITCH_SECONDS),
  );
  forget_seen();
  %missing = %entries = %spared = %summaries = %unread = %zone_reads = %area_bytes = ();
  $is_bounded = $has_hidden = $watch_seconds = $call_count = 0;
  return map { ('w', $_) } @record;
}
