/** Everyday commands, each with the folder that it starts in. */

export interface Everyday {
  readonly files?: Readonly<Record<string, string>>;
  /** Shell text that prepares the folder. */
  readonly before?: string;
  /** Shell text. Its standard output is compared too. */
  readonly run: string;
  readonly flags?: readonly string[];
  /** The variables of the user's shell. */
  readonly env?: Readonly<Record<string, string>>;
  /** The result differs from the local one, and the user is told this. Left out: it is the same, and there is no warning. */
  readonly told?: RegExp;
}

const C = { 'main.c': '#include <stdio.h>\nint main(void) { puts(WORD); }\n' };
const MAKE = { Makefile: 'report.txt: data.txt\n\tcp data.txt report.txt\n', 'data.txt': 'old\n' };
const WORDS = { 'words.txt': 'pear\nApple\nfig\nÄpfel\nZoo\napple\n' };
const TREE = { 'docs/a.txt': 'a\n', 'docs/deep/b.txt': 'b\n' };
const OLD = 'touch -d 2024-03-05T10:20:30Z';
const EDITED = `make -s && ${OLD} report.txt && echo new > data.txt`;
const GIT = 'git -c user.name=A -c user.email=a@example.com';
const REPOSITORY = `git init -q . && git add . && ${GIT} commit -qm first`;

export const PROGRAMS: Readonly<Record<string, Everyday>> = {
  'make, after an edit': { files: MAKE, before: EDITED, run: 'make' },
  'make, with nothing to do': { files: MAKE, before: 'make -s', run: 'make' },
  'make, with a source that is a microsecond newer': {
    files: { ...MAKE, 'report.txt': 'stale\n' },
    before: 'touch -d @1700000000.000006 report.txt && touch -d @1700000000.000007 data.txt',
    run: 'make',
  },
  'make, with a read-only input': {
    files: MAKE,
    before: EDITED,
    flags: ['--input', 'data.txt'],
    run: 'make',
  },
  'make, with a read-only input of the same time': {
    files: MAKE,
    before: 'make -s && touch -r data.txt report.txt',
    flags: ['--input', 'data.txt'],
    run: 'make',
  },
  'make, with a folder as a prerequisite': {
    files: { ...TREE, Makefile: 'index: docs\n\tls docs > index\n' },
    before: `make -s && ${OLD} index && touch docs/new.txt`,
    run: 'make',
  },
  'make, with --cache': {
    files: MAKE,
    before: EDITED,
    flags: ['--cache'],
    run: 'make -s',
  },
  'make, with variables of the shell': {
    files: { Makefile: 'all:\n\t@echo flags $(CFLAGS)\n' },
    env: { CFLAGS: '-O3' },
    run: 'make',
  },
  ninja: {
    files: { 'build.ninja': 'rule copy\n  command = cp $in $out\nbuild report.txt: copy data.txt\n', 'data.txt': 'old\n' },
    before: `ninja > /dev/null && ${OLD} report.txt && echo new > data.txt`,
    run: 'ninja',
  },
  cmake: {
    files: { 'CMakeLists.txt': 'cmake_minimum_required(VERSION 3.10)\nproject(p NONE)\nfile(WRITE ${CMAKE_SOURCE_DIR}/made.txt 1)\n' },
    run: 'cmake -S . -B build > /dev/null && rm -r build',
  },
  gcc: { files: C, run: `gcc -DWORD='"c"' -o app main.c && ./app` },
  'g++': { files: C, run: `g++ -DWORD='"c++"' -c main.c && nm main.o` },
  'ar and ranlib': { files: C, run: `gcc -DWORD='"c"' -c main.c && ar rc lib.a main.o && ranlib lib.a && ar t lib.a` },
  m4: { files: { 'in.m4': 'define(X, 42)X\n' }, run: 'm4 in.m4' },
  'git, without its folder': { files: TREE, before: REPOSITORY, run: 'git log --format=%s || echo unknown' },
  'git, with its folder as an input': {
    files: TREE,
    before: `${REPOSITORY} && echo more >> docs/a.txt`,
    flags: ['--input', '.git'],
    run: 'git log --format=%s && git status --short',
  },
  'diff and patch': { files: { a: '1\n2\n', b: '1\n3\n' }, before: `${OLD} a b`, run: 'diff -u a b > change; patch a change' },
  tar: { files: TREE, run: 'tar --sort=name --owner=0 --group=0 --numeric-owner -cf docs.tar docs && tar -tvf docs.tar' },
  'tar, of a private file': {
    files: TREE,
    before: 'chmod 600 docs/a.txt',
    run: 'tar --owner=0 --group=0 --numeric-owner -cf - docs/a.txt | tar -tvf -',
  },
  'tar, which keeps links and modes of results': {
    run: 'mkdir -p out/empty && ln -s x out/l && tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -cf out.tar out && rm -r out',
  },
  'zip and unzip': { files: TREE, run: 'zip -qX docs.zip docs/a.txt && unzip -l docs.zip' },
  gzip: { files: WORDS, run: 'gzip words.txt' },
  xz: { files: WORDS, run: 'xz -k words.txt' },
  cpio: { files: TREE, run: 'echo docs/a.txt | cpio --quiet -o -H newc --reproducible -R 0:0 | cpio --quiet -tvn' },
  'rsync, with files of the same size': {
    files: { 'from/a': 'new\n', 'to/a': 'old\n' },
    before: `${OLD} to/a`,
    run: 'rsync -rt --out-format=%n from/a to/',
  },
  'cp -u': { files: { a: 'new\n', b: 'old\n' }, before: `${OLD} b`, run: 'cp -u a b' },
  'cp -u in a script, with --cache': {
    files: { a: 'new\n', b: 'old\n', 'go.sh': 'cp -u a b\n' },
    before: `${OLD} b`,
    flags: ['--cache'],
    run: 'sh go.sh',
  },
  'find -newer and -mtime': { files: TREE, before: `${OLD} docs/a.txt`, run: 'find docs -type f -newer docs/a.txt; find docs -mtime +30' },
  'ls -t': { files: { a: '', b: '', c: '' }, before: `${OLD} a && touch -d 2025-01-01 c`, run: 'ls -t a b c' },
  sqlite3: { before: 'sqlite3 db "create table t (n); insert into t values (1)"', run: 'sqlite3 db "update t set n = 2; select * from t"' },
  pytest: {
    files: { 'lib.py': 'def two(): return 2\n', 'test_lib.py': 'import lib\ndef test_two(): assert lib.two() == 2\n' },
    run: 'python3 -B -m pytest -q -p no:cacheprovider | cut -d" " -f1,2',
  },
  python: { files: { ...WORDS, 'count.py': 'print(len(open("words.txt").read()))\n' }, run: 'python3 count.py' },
  'python, with a variable of the shell': {
    files: { 'rate.py': 'import os\nprint(os.environ.get("RATE", "1"))\n' },
    env: { RATE: '5' },
    run: 'python3 rate.py',
  },
  R: { files: { 'fit.R': 'set.seed(1)\nwrite.csv(data.frame(x = rnorm(3)), "x.csv")\nprint(nchar("Äpfel"))\n' }, run: 'Rscript fit.R' },
  perl: { files: WORDS, run: 'perl -i.bak -pe "s/fig/date/" words.txt' },
  ruby: { files: WORDS, run: `ruby -e 'puts File.read("words.txt").upcase'` },
  lua: { run: `lua5.4 -e 'io.open("n.txt", "w"):write(2^10)'` },
  awk: { files: WORDS, run: `gawk '$0 ~ /pfel/ { print length($0) }' words.txt` },
  'sed -i': { files: WORDS, run: 'sed -i s/pear/plum/ words.txt' },
  jq: { files: { 'in.json': '{"b":1,"a":[2]}' }, run: 'jq -S . in.json > out.json' },
  bc: { run: 'echo "scale=20; 4*a(1)" | bc -l' },
  iconv: { files: WORDS, run: 'iconv -t ASCII//TRANSLIT words.txt' },
  file: { files: C, run: 'file main.c' },
  ImageMagick: { run: 'convert -size 8x8 gradient: -strip out.png && identify -format %wx%h out.png' },
  Graphviz: { files: { 'g.dot': 'digraph { a -> b }' }, run: 'dot -Tsvg g.dot -o g.svg' },
  'sort, in a locale': { files: WORDS, env: { LANG: 'en_US.UTF-8' }, run: 'sort words.txt' },
  'sort, in a locale that the machine lacks': {
    files: WORDS,
    env: { LANG: 'en_US.UTF-8' },
    flags: ['--clean', '--env', 'LC_ALL=en_XX.UTF-8'],
    run: 'sort words.txt',
    told: /lacks the locale en_XX/,
  },
  'date, in a time zone': { env: { TZ: 'Asia/Tokyo' }, run: 'date -d @0' },
  'date, with the time zone given': { env: { TZ: 'Asia/Tokyo' }, flags: ['--env', 'TZ=Asia/Tokyo'], run: 'date -d @0' },
  'the user’s name': { run: 'whoami' },
  'the home folder': { run: 'echo $HOME' },
  'links among the inputs': { files: TREE, before: 'ln -s docs/a.txt l && ln -s docs d', run: 'readlink l d && cat l d/deep/b.txt' },
  'the time of a link': { files: TREE, before: `ln -s docs/a.txt l && ${OLD} -h l`, run: 'stat -c %Y l docs/a.txt' },
  'a link that leads out': { before: 'ln -s /etc/os-release l', run: 'test -e l; echo $?' },
  'a link among the outputs': { run: 'echo 1 > a && ln -s a latest' },
  'a dangling link among the outputs': { run: 'ln -s gone l' },
  'an executable script': { files: { 'go.sh': '#!/bin/sh\ncp go.sh again.sh\n' }, before: 'chmod +x go.sh', run: './go.sh' },
  'a private output': { run: 'umask 077 && echo secret > key' },
  'an empty folder among the inputs': { before: 'mkdir -p a/b', run: 'find a' },
  'an empty folder among the outputs': { run: 'mkdir logs' },
  'a hidden input': { files: { '.env': 'A=1\n' }, run: 'cat .env; true' },
  'a secret input': {
    files: { '.env': 'DB_PASSWORD=hunter22\n' },
    run: 'cat .env; true',
    told: /^error: .*tried to read \.env, which was withheld.*--input \.env/m,
  },
  'a hidden output': { run: 'echo 1 > .state' },
  'names with spaces and accents': { files: { 'é ü.txt': '1' }, run: 'for f in *.txt; do cp "$f" "copy of $f"; done' },
  'an exit code': { run: 'exit 3', told: /exit(ed with)? code 3/ },
  'a background process': { run: '(sleep 2; echo late | tee late.txt) &' },
};
