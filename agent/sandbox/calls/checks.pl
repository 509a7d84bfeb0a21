# What a checked shard reports of the uses that capture.pl follows. The agent knows which paths it has provided, and makes the record
# (../../drivers/process/capture-record.ts).

# STAND_IN_TIME of ../process-tree.ts, in seconds.
my $STAND_IN_TIME = 31_622_399;
my ($MAX_CHECK_BYTES, $CHECK_BATCH, $MAX_FOUND, $MAX_TRIES, $SEARCH_SECONDS) = (16_000_000, 256, 50_000, 20, 1);
# The client searches these files for variables and imports. Packages and hidden folders are not the project's own code.
my $SOURCE = qr{(?:\.(?:py|ipynb|[Rr]|Rmd|jl|[cm]?[jt]sx?|rb|p[lm]|lua|php|(?:ba|z)?sh|slurm|sbatch|pbs|awk|jq|m|[ch](?:pp)?|cc|cu|go|rs|java|[fF]90|s?mk|ya?ml|toml|ini|cfg|conf|properties|class)|[Mm]akefile|Snakefile|/package\.json)\z};
my $FOREIGN_CODE = qr{/(?:node_modules/|site-packages/|lib/python\d|\.\w)};
# It searches the other text files and these archives (`ARCHIVE` of the client's used-sources.ts) only for variables.
my ($FOREIGN_TEXT, $ARCHIVE) = (qr{/(?:node_modules/|site-packages/|lib/python\d|\.(?:git|venv|circleci))}, qr{\.(?:[jw]ar|zip|pyz|egg)\z});
# A larger text is data (`MAX_TEXT_BYTES` there).
my $MAX_TEXT_BYTES = 16 << 20;
# The path and the name of a package of Node or R.
my $PACKAGE = qr{^(?|(.*/node(?:_modules|js)?/((?:@[^/]+/)?[^/]+?)(?:\.(?:js|json|node))?)(?:/|\z)|(.*/([^/]+))/(?:DESCRIPTION|Meta/package\.rds)\z)};
# A program, a shared library, or a module of Perl or Ruby. Python looks for its settings beside its program.
my $SEARCHED = qr{/(?:s?bin|games)/[^/.][^/]*(?<!\.cfg|\.txt|_pth)\z|^(?!.*/glibc-hwcaps/).*/(?:lib|ruby/.*)[^/]*\.so[\d.]*\z|\.(?:pm|rb)\z};

# The paths of a built environment at which the user's may have more. Python and the dynamic loader try the others in vain.
my $ADDED_BY_USER = qr{^/corpgrid/env/(?!(?:lib64|include|conda-meta)(?:/|\z)|.*(?:pyvenv\.cfg|\.so[\d.]*|\b(?:__pycache__|glibc-hwcaps|tls|x86_64|haswell))\z)};

# The fields of `CommandChecks` in ../process-tree.ts. $own_path is emptied when the command has touched it.
my ($home, $project, $own_path);
my (@checks, $check_bytes, %sources, %texts, %python_folders);
# By the name of a program, library or package: whether any folder has it, and since when each path in the system folders has lacked it.
my (%found, %unfound);

sub is_system { $system && $_[0] =~ $system && !in_work($_[0]) && index("$_[0]/", "$home/") && index("$_[0]/", "$project/") }

sub note_search {
  my ($path, $how) = @_;
  return if $path =~ /\.(?:pyc?|h)\z/;
  %found = () if keys %found > $MAX_FOUND;
  # A linker also accepts a static library, and Ruby a compiled module.
  my $name = substr($path, 1 + rindex $path, '/') =~ s/\.(?:a|rb)\z/.so/r;
  # The supervisor must not look into such a folder, so it may have anything.
  my $may_exist = $unvisited && $path =~ $unvisited;
  my $is_found = $may_exist || -f $path;
  # The C library tries several spellings of a locale.
  my ($locale) = $path =~ m{/([a-z]+_[A-Z]+)[^/]*/LC_[A-Z]+\z};
  $name = "$locale/" if $locale;
  if ($is_found) { $found{$name} = 1; delete $unfound{$name} }
  if ($path =~ $PACKAGE) {
    ($path, $name) = ("$1", "$2/");
    if ($is_found || -e $path) { $found{$name} = 1; delete $unfound{$name}; return }
  } elsif ($is_found || $how != $STARTS && !$locale && $path !~ $SEARCHED) { return }
  # A start by its path fails even if the command has found that name elsewhere before.
  return if $found{$name} && $how != $STARTS || !is_system($path) || -e $path || length $path > $MAX_PATH;
  $unfound{$name}{$path} //= now() if keys %unfound < $MAX_NAMES && keys %{ $unfound{$name} } < $MAX_TRIES;
}

# Returns whether the path must be followed. Of the machine's own system folders, only the searches count.
sub check_name {
  my ($pid, $path, $how) = @_;
  return 1 unless $system;
  note_search($path, $how);
  my $has_packages = $path =~ m{/(?:site|dist)-packages\z} && !($unvisited && $path =~ $unvisited);
  $python_folders{$path} = 1 if $has_packages && keys %python_folders < $MAX_TRIES && is_python($pid);
  return !is_system($path) || index($path, '/..') >= 0;
}

# The rest of a path below the working directory, the home folder, or the first two folders above the project.
sub name_as_source {
  my $real = shift;
  my @outer = $system && $home ne '/tmp' ? ($home, $project =~ m{^(/[^/]+/[^/]+)}, $project) : ();
  my ($top) = grep { $_ ne '' && index($real, "$_/") == 0 } $work, is_system($real) ? () : @outer;
  return defined $top ? substr $real, length $top : undef;
}

sub start_of {
  -f $_[0] && sysopen my $file, $_[0], 0 or return '';
  sysread $file, my $start, 256;
  return $start;
}

# Settings and templates may name variables too. When there are too many files, a pattern stands for those of one type in a folder.
sub note_text {
  my ($real, $name) = @_;
  return if $name =~ (in_work($real) ? $FOREIGN_TEXT : $FOREIGN_CODE);
  my $text = keys %texts < $MAX_NAMES ? $real : $real =~ s{[^/]*?(\.[^./]*)?\z}{*$1}r;
  return if $texts{$real} || $texts{$text} || !-f $real || !-s _ || $real !~ $ARCHIVE && (-s _ > $MAX_TEXT_BYTES || index(start_of($real), "\0") >= 0);
  return tell_use('incomplete', 'sources') if keys %texts >= 2 * $MAX_NAMES || length $text >= 256;
  $texts{$text} = 1;
}

sub check_end {
  my ($path, $use, $how, $type, $real) = @_;
  $own_path = '' if index("$real/", "$own_path/") == 0;
  return if $use ne 'missing';
  if ($type eq 'missing') {
    $unfound{$real}{$real} //= now() if $system && $real =~ $ADDED_BY_USER && keys %unfound < $MAX_NAMES;
    # The user may have a real /work.
    tell_use('missing', $path =~ s{/\.?(?=/|\z)}{}gr) if $path =~ m{^/work/(?!(?:.*/)?\.\.)} && -l '/work';
  } elsif (!$how) {
    return;
  } elsif (%allowed && !in_work($real)) {
    tell_use('missing', $real) if !is_allowed($real);
  } elsif ($type eq 'file' && !is_own($real) && defined(my $name = name_as_source($real))) {
    # Python does not open a source whose bytecode is current.
    my $source = $real =~ s{/__pycache__(/[^./]+)\.[^/]*\.pyc\z}{$1.py}r;
    my $is_code = $how == $STARTS || $source =~ $SOURCE || $name =~ m{/[^./]+\z} && start_of($real) =~ /^#!/;
    return note_text($real, $name) if $real =~ $ARCHIVE || !($is_code && $name !~ $FOREIGN_CODE) && $name !~ m{/\.env(?:\.\w+)?\z};
    if (keys %sources < $MAX_NAMES && length $source < 256) { $sources{$source} = 1 }
    elsif (!$sources{$source}) { tell_use('incomplete', 'sources') }
  }
}

sub add_check {
  my ($kind, $path) = @_;
  return if $kind eq 'passed';
  return $kind eq 'missing' && note_search($path) if is_system($path);
  return $is_bounded = 1 if length $path > 4 * $MAX_PATH || ($check_bytes += $ENTRY_BYTES + length $path) > $MAX_CHECK_BYTES;
  report(map { ('w', $_) } splice @checks) if push(@checks, "$kind\0$path") >= $CHECK_BATCH;
}

# A stand-in is refused, so that no program takes it for an empty file.
sub check_file {
  my ($use, $path) = @_;
  my ($size, $time) = (lstat $path)[7, 9];
  my $is_link = -l _;
  tell_use('deleted', $path) if $use eq 'removed' && !in_work($path) && !$told{"created $path"} && !$told{"replaced $path"};
  return 1 if !$is_link && ($size || $time != $STAND_IN_TIME || $use eq 'replaced' && !in_work($path));
  my $kind = $is_link ? 'unsent' : $use eq 'removed' ? 'deleted' : $use eq 'replaced' ? 'overwritten' : 'unsent';
  tell_use($kind, $path);
  return $kind ne 'unsent';
}

# Answers a call that only asks for the attributes of a stand-in, if the job has them. Returns whether it did, and a handler's answer.
sub describe_stand_in {
  my ($pid, $path, $follows, @later) = @_;
  my $name = $CALLS[$call_number][2];
  my $named = $attributes{ $path =~ s{.*/}{}sr };
  return unless $named && $name =~ /stat(?:at|x)?\z|access|readlink|xattr/;
  my (undef, $real) = resolve($pid, $path, $follows);
  my ($size, $ms, $mode) = @{ $named->{$real} or return };
  return if -s $real || (stat _)[9] != $STAND_IN_TIME;
  return 1 unless $name =~ /stat/;
  my $answer = "\0" x ($name eq 'statx' ? 256 : $ARCH eq 'x64' ? 144 : 128);
  my ($address, $size_at, $blocks_at, $time_at) = $name eq 'statx' ? ($later[2], 40, 48, 112) : ($later[0], 48, 64, 88);
  if ($name eq 'statx') { syscall $call_number, $AT_FDCWD, $real, 0, $later[1], $answer }
  elsif ($name eq 'newfstatat') { syscall $call_number, $AT_FDCWD, $real, $answer, 0 }
  else { syscall $call_number, $real, $answer }
  substr $answer, $name eq 'statx' ? 28 : $ARCH eq 'x64' ? 24 : 16, 2, pack 'S', $mode;
  substr $answer, $size_at, 8, pack 'q', $size;
  substr $answer, $blocks_at, 8, pack 'q', 8 * int(($size + 4095) / 4096);
  substr $answer, $time_at, 12, pack 'q L', ($ms - $ms % 1000) / 1000, $ms % 1000 * 1e6;
  return write_memory($pid, $address, $answer) < 0 ? () : (1, 0);
}

# As `revise_listing` of record.pl.
sub revise_checks {
  my ($folder, $count) = splice @last_listed;
  return unless $call_count - $count < 4 && $_[0] =~ $PYTHON_ARCHIVE && $checks[-1] eq "listed\0$folder";
  pop @checks;
  delete $told{"listed $folder"};
  tell_use('imported', $folder);
}

sub set_up_checks {
  $is_checked = 1;
  follow_paths(shift, \&add_check, \&check_file);
}

# Begins the checks of a command, and returns the path of its standard input.
sub start_checks {
  (my $input_path, my $pattern, $home, $project, $own_path, my @fields) = @_;
  for my $known (\%attributes, \%change_times) {
    my @list = take_list(\@fields);
    %$known = ();
    while (my ($path, @values) = splice @list, 0, 4) { $known->{ $path =~ s{.*/}{}sr }{$path} = \@values }
  }
  $system = $pattern && qr/$pattern/;
  forget_uses();
  forget_connections();
  %found = %unfound = %sources = %texts = %python_folders = ();
  $check_bytes = 0;
  return start_input($input_path, @fields);
}

sub packages_in {
  my $folder = shift;
  my $names = join '/', sort map { /^(?!__pycache__)(\w+)(?:\.py|(?:\.[\w-]+)?\.so)?\z/ } names($folder);
  my $room = $MAX_PATH - 1 - length $folder;
  return $room < 256 ? () : map { "packages\0$folder\n$_" } $names eq '' ? '' : $names =~ m{\G(.{1,$room})(?:/|\z)}g;
}

# A module that the system folders lack may be in another folder of Python.
sub packages {
  state %of_system;
  return unless grep { is_system($_) } keys %python_folders;
  return map { is_system($_) ? @{ $of_system{$_} //= [packages_in($_)] } : -d $_ ? packages_in($_) : () } sort keys %python_folders;
}

sub unfound_before {
  my $time = shift;
  return sort map { my $paths = $_; grep { $paths->{$_} <= $time } keys %$paths } values %unfound;
}

sub take_uses {
  tell_use('input', '') if has_read_unsent_input();
  tell_use($_, '') for terminal_use();
  return splice @checks;
}

# The reports while the command runs. The next ones repeat the searches that are still unanswered.
sub checks_so_far {
  return map { ('w', $_) } take_uses(), map({ "unfound\0$_\0early" } unfound_before(now() - $SEARCH_SECONDS)), "peeked\0";
}

sub take_checks {
  return unless $is_checked;
  1 while $input_master && log_terminal();
  return map { ('w', $_) } take_uses(), packages(),
    map({ "unfound\0$_" } unfound_before(now())),
    map({ "connection\0$_" } unserved_addresses()),
    map({ "source\0$_" } sort keys %sources),
    map({ "text\0$_" } sort keys %texts),
    $own_path ne '' && !$has_hidden ? "untouched\0" : ();
}
