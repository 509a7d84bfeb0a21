import type { RealProgram } from './project.ts';

const IGNORED_DATA = { '.gitignore': 'data/\n' };
const USUAL_HIDDEN_FILES = Object.fromEntries(
  ['.editorconfig', '.gitattributes', '.gitignore', '.gitlab-ci.yml', '.pre-commit-config.yaml'].map((name) => [name, '']),
);
const DIODE = 'diode\nI1 0 1 1m\nD1 1 0 plain\n.include models/diode.lib\n.op\n.end\n';
const CIRCUIT = { 'diode.cir': DIODE, 'models/diode.lib': '.model plain D\n' };
const WORLD_FILE = '10\n0\n0\n-10\n597000\n6643000\n';

const OPEN_DATABASE = `import os, sqlite3
shop = sqlite3.connect('data/shop.db', isolation_level=None)
shop.executescript('pragma journal_mode=wal; create table sales(n)')
for n in range(100):
    if n == 10: shop.executescript('pragma wal_checkpoint(truncate)')
    shop.execute('insert into sales values(?)', [n])
os._exit(0)
`;

const SCENE = `import bpy, os
scene = bpy.context.scene
scene.render.engine = 'CYCLES'
scene.cycles.samples = 1
scene.cycles.use_denoising = False
scene.render.resolution_x = scene.render.resolution_y = 16
scene.world.cycles.sampling_method = 'NONE'
world = scene.world.node_tree
sky = world.nodes.new('ShaderNodeTexEnvironment')
sky.image = bpy.data.images.load(os.path.abspath('../textures/sky.png'))
sky.image.filepath_raw = '//../textures/sky.png'
world.links.new(sky.outputs['Color'], world.nodes['Background'].inputs['Color'])
bpy.ops.wm.save_as_mainfile(filepath=os.path.abspath('scene.blend'), relative_remap=False, compress=True)
`;

const TETRAHEDRON = '*NODE,NSET=NALL\n1,0,0,0\n2,1,0,0\n3,0,1,0\n4,0,0,1\n*ELEMENT,TYPE=C3D4,ELSET=EALL\n1,1,2,3,4\n';
const LOAD_CASE = `*INCLUDE,INPUT=mesh.inp
*MATERIAL,NAME=STEEL
*ELASTIC
200000,0
*SOLID SECTION,ELSET=EALL,MATERIAL=STEEL
*BOUNDARY
1,1,3
2,1,3
3,1,3
*STEP
*STATIC
*CLOAD
4,3,100
*NODE PRINT,NSET=NALL
U
*END STEP
`;

const SLURM_SCRIPT = `#!/bin/bash
#SBATCH --array=1-3
cd $SLURM_SUBMIT_DIR
mkdir -p out
sed -n "$SLURM_ARRAY_TASK_ID~\${SLURM_ARRAY_TASK_COUNT:-1}p" samples.txt | sort >out/$SLURM_ARRAY_TASK_ID.txt
`;

const SOCKETS = `import zmq
context = zmq.Context()
pull = context.socket(zmq.PULL)
push = context.socket(zmq.PUSH)
push.connect(f"tcp://127.0.0.1:{pull.bind_to_random_port('tcp://127.0.0.1')}")
push.send_string('hello')
print(pull.recv_string())
`;

const NOTEBOOK = JSON.stringify({
  nbformat: 4,
  nbformat_minor: 4,
  metadata: { kernelspec: { name: 'python3', display_name: 'Python 3' } },
  cells: ['total = sum(map(int, open("n.txt")))', 'with open("total.txt", "w") as file: print(total, file=file)'].map((source) => ({
    cell_type: 'code',
    execution_count: null,
    metadata: {},
    outputs: [],
    source,
  })),
});

/** Each of these reads several files of its project, and many go on without one. */
export const WITH_SEVERAL_FILES: Readonly<Record<string, RealProgram>> = {
  'make with gcc': {
    files: {
      Makefile: 'RATE = 0\n-include local.mk\ntax: src/tax.c\n\tgcc -Iinclude -DRATE=$(RATE) $< -o $@\n',
      'local.mk': 'RATE = 19\n',
      'include/net.h': '#define NET 100\n',
      'src/tax.c': '#include <stdio.h>\n#include "net.h"\nint main(void) { printf("%d", NET + RATE); }\n',
    },
    command: 'make',
    output: 'tax',
    result: './tax',
    expected: /^119$/,
  },
  NumPy: {
    files: {
      'total.py':
        'import glob, numpy\nfrom model.rates import RATE\nprint(RATE * sum(numpy.loadtxt(f).sum() for f in glob.glob("in/*.txt")))\n',
      'model/rates.py': 'RATE = 2\n',
      'in/a.txt': '1 2\n',
      'in/b.txt': '3 4\n',
    },
    command: 'python3 total.py',
    expected: /^20.0/,
  },
  Octave: {
    files: {
      'main.m': 'addpath("lib"); x = twice(load("x.txt")); disp(sum(x))\n',
      'lib/twice.m': 'function y = twice(x)\n y = 2 * x;\nend\n',
      'x.txt': '1 2 3\n',
    },
    command: 'octave-cli --no-history main.m',
    expected: /^12/,
  },
  pdfLaTeX: {
    files: {
      'paper.tex': String.raw`\documentclass{article}\usepackage{house}\begin{document}\firm\include{parts/one}\end{document}`,
      'house.sty': String.raw`\newcommand{\firm}{Acme}`,
      'parts/one.tex': 'Chapter one',
    },
    command: 'pdflatex -interaction=batchmode paper',
    output: 'paper.pdf',
    flags: '--output paper.aux --output paper.log --output "parts/*.aux"',
    result: 'pdftotext paper.pdf -',
    expected: /Acme.*Chapter one/s,
  },
  'pandoc with an image': {
    files: { 'report.md': '# Sales\n\n![chart](figures/chart.png)\n' },
    before: 'mkdir figures; convert -size 4x4 xc:red figures/chart.png',
    command: 'pandoc report.md -o report.docx',
    output: 'report.docx',
    result: 'pandoc report.docx -t markdown',
    expected: /Sales.*media/s,
  },
  gdal_translate: {
    files: { 'maps/tile.pgw': WORLD_FILE },
    before: 'convert -size 2x2 xc:gray maps/tile.png',
    command: 'gdal_translate -of XYZ maps/tile.png tile.xyz',
    output: 'tile.xyz',
    result: 'cat tile.xyz',
    expected: /^597000 6643000/,
  },
  ffmpeg: {
    before: 'mkdir frames; convert -size 16x16 xc:red xc:green xc:blue PNG24:frames/%d.png',
    command: 'ffmpeg -v error -i frames/%d.png -c:v libx264 film.mp4',
    output: 'film.mp4',
    result: 'ffmpeg -i film.mp4 -f framemd5 - | grep ^0',
    expected: /^(0,.*\n){3}$/,
  },
  CalculiX: {
    files: { 'part.inp': LOAD_CASE, 'mesh.inp': TETRAHEDRON },
    command: 'ccx part',
    output: 'part.dat',
    flags: '--output part.frd --output part.sta --output part.cvg',
    result: 'cat part.dat',
    expected: /3\.000000E-03/,
  },
  Ruby: {
    files: {
      'main.rb': 'require "yaml"\nrequire_relative "lib/tax"\nputs gross(100)\n',
      'lib/tax.rb': 'def gross(net) = Dir.chdir("config") { net + (File.exist?("tax.yml") ? YAML.load_file("tax.yml")["rate"] : 0) }\n',
      'config/tax.yml': 'rate: 19\n',
    },
    command: 'ruby main.rb',
    expected: /^119/,
  },
  gnuplot: {
    files: {
      'sales.gp': 'set terminal svg\nplot for [year=1:2] "year".year.".dat" title "Year ".year\n',
      'year1.dat': '1\n2\n',
      'year2.dat': '4\n3\n',
    },
    command: 'gnuplot sales.gp',
    result: 'grep -o "Year ." | uniq',
    expected: /Year 1\nYear 2/,
  },
};

/** These depend on something that a job does not get, or that a sandbox may refuse. */
const WITH_TRAPS: Readonly<Record<string, RealProgram>> = {
  'SQLite with a git-ignored write-ahead log': {
    files: { ...IGNORED_DATA, '../fill.py': OPEN_DATABASE },
    before: 'mkdir data; python3 ../fill.py',
    each: 'data/*.db',
    command: 'sqlite3 -readonly {file} "select count(*) from sales"',
    expected: /^100/,
  },
  'gdalinfo with a git-ignored world file': {
    files: { ...IGNORED_DATA, 'data/tile.pgw': WORLD_FILE },
    before: 'convert -size 2x2 xc:gray data/tile.png',
    each: 'data/*.png',
    command: 'gdalinfo {file}',
    result: 'grep "Upper Left"',
    expected: /596995.*6643005/,
  },
  'ogr2ogr with a git-ignored shapefile': {
    files: { ...IGNORED_DATA, '../towns.csv': 'WKT,name\nPOINT (10 59),Oslo\n' },
    before: 'mkdir data; ogr2ogr -a_srs EPSG:25832 data/towns.shp ../towns.csv',
    each: 'data/*.shp',
    command: 'ogr2ogr -f GeoJSON /vsistdout/ {file}',
    expected: /25832.*Oslo/s,
  },
  'ngspice with .spiceinit': {
    files: { ...USUAL_HIDDEN_FILES, ...CIRCUIT, '.spiceinit': 'option temp=85\n' },
    command: 'ngspice -b diode.cir',
    result: 'grep -E "TEMP|V.1"',
    expected: /TEMP = 85.*V\(1\)/s,
  },
  'pytest with .pytest.ini': {
    files: {
      ...USUAL_HIDDEN_FILES,
      '.pytest.ini': '[pytest]\nfilterwarnings = error\n',
      'test_old.py': 'import warnings\ndef test_old(): warnings.warn("old")\n',
    },
    command: 'pytest-3 -q',
    result: 'grep -m1 -oE "1 (passed|failed) in"',
    expected: /1 failed/,
    exitCode: 1,
  },
  'R with .Rprofile': {
    files: { ...USUAL_HIDDEN_FILES, '.Rprofile': 'options(digits = 3)\n', 'pi.R': 'print(pi)\n' },
    command: 'Rscript pi.R',
    expected: /3\.14\n/,
  },
  'Blender with a texture outside the project': {
    files: { '../scene.py': SCENE },
    before: 'mkdir ../textures; convert -size 4x4 xc:lime PNG24:../textures/sky.png; blender -b --python-exit-code 1 -P ../scene.py',
    command: 'blender -b scene.blend -o //frame -f 1',
    output: 'frame0001.png',
    result: 'convert frame0001.png -format "green %[fx:p{0,0}.g > p{0,0}.r], %#" info:',
    expected: /^green 1/,
    asks: true,
  },
  'Python in an active virtual environment': {
    files: { 'n.py': 'import numpy\nprint((numpy.array([200], "uint8") + numpy.int64(100))[0])\n' },
    // The last series for Debian's Python.
    before: 'python3 -m venv ../analysis; ../analysis/bin/pip install --no-compile numpy==2.4.6',
    profile: '. ../analysis/bin/activate',
    command: 'python3 n.py',
    // NumPy 1 prints 44.
    expected: /^300/,
  },
  'a Slurm script': {
    files: { 'array.sbatch': SLURM_SCRIPT, 'samples.txt': 'a\nb\nc\nd\n' },
    launcher: 'seq 3 | xargs -I% env SLURM_SUBMIT_DIR=$PWD SLURM_ARRAY_TASK_COUNT=3 SLURM_ARRAY_TASK_ID=%',
    flags: '--array 1-3',
    needsOptions: true,
    command: 'bash array.sbatch',
    output: 'out',
    result: 'cat out/*',
    expected: /^a\nd\nb\nc\n$/,
  },
  AddressSanitizer: {
    files: { 'check.c': '#include <stdio.h>\nint main(void) { puts("passed"); }\n' },
    before: 'gcc -fsanitize=address -no-pie check.c -o check',
    command: './check',
    expected: /passed/,
    needsOptions: true,
  },
  initdb: {
    files: {
      'query.sh': `PATH=/usr/lib/postgresql/15/bin:$PATH
        initdb --no-sync --auth=trust db >/dev/null
        echo 'select 6 * 7' | postgres --single -F -D db postgres
        rm -r db\n`,
    },
    // PostgreSQL refuses to run as root.
    launcher: 'unshare --map-user=nobody',
    command: 'sh -e query.sh',
    expected: /"42"/,
  },
  ZeroMQ: { files: { 'sockets.py': SOCKETS }, command: 'python3 sockets.py', expected: /hello/ },
  'a notebook through jupyter execute': {
    files: { 'total.ipynb': NOTEBOOK, 'n.txt': '40\n2\n' },
    command: 'jupyter execute total.ipynb',
    output: 'total.txt',
    result: 'cat total.txt',
    expected: /^42/,
    asks: true,
  },
  'a solver in the home folder': {
    files: {
      '../core.c': 'int solve(void) { return 42; }\n',
      '../main.c': '#include <stdio.h>\nint solve(void);\nint main(void) { printf("%d\\n", solve()); }\n',
    },
    before: `mkdir -p ~/opt/solver/{bin,lib}; cd ~/opt/solver
      gcc -shared -fPIC ~/core.c -o lib/libcore.so
      gcc ~/main.c -Llib -lcore -Wl,-rpath,$PWD/lib -o bin/solve`,
    profile: 'PATH=~/opt/solver/bin:$PATH',
    command: 'solve',
    expected: /^42/,
  },
  'Go from its standard folder': {
    files: {
      'go.mod': 'module answer\n\ngo 1.19\n',
      'main.go': 'package main\nimport "os"\nfunc main() { os.Stdout.WriteString("42\\n") }\n',
    },
    // Without Go's own distribution, this is Debian's.
    profile: 'PATH=/usr/local/go/bin:$PATH',
    command: 'go run .',
    expected: /^42/,
  },
  Maven: {
    files: {
      'pom.xml':
        '<project><modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>shop</artifactId><version>7</version></project>',
    },
    command: 'mvn --batch-mode --offline validate',
    result: 'grep -i build',
    expected: /Building shop 7.*BUILD SUCCESS/s,
  },
  Chromium: {
    files: { 'page.html': '<body><script src="page.js"></script>', 'page.js': 'document.body.append(6 * 7)' },
    command: 'chromium --headless --no-sandbox --host-resolver-rules="MAP * ~NOTFOUND" --dump-dom page.html',
    expected: /42<\/body>/,
    asks: true,
  },
};

const OTHERS: Readonly<Record<string, RealProgram>> = {
  LibreOffice: {
    before: 'echo "# Annual report" | pandoc -o report.docx',
    command: 'soffice --headless --convert-to pdf report.docx',
    output: 'report.pdf',
    result: 'pdftotext report.pdf -; pdftoppm -r 30 report.pdf | sha256sum',
    expected: /Annual report/,
    asks: true,
  },
  OCRmyPDF: {
    before: 'echo "Invoice number 42" | pandoc -V geometry:a6paper -o ../text.pdf; gs -q -sDEVICE=pdfimage8 -r200 -o scan.pdf ../text.pdf',
    command: 'ocrmypdf scan.pdf searchable.pdf',
    output: 'searchable.pdf',
    result: 'pdftotext searchable.pdf -',
    expected: /Invoice\s+number\s+42/,
  },
  Xvfb: { command: 'xvfb-run -a -s "-screen 0 64x48x24" xdpyinfo', result: 'grep dimensions', expected: /64x48 pixels/ },
  samtools: {
    files: { 'reads.sam': '@SQ\tSN:chr\tLN:20\nb\t0\tchr\t9\t60\t2M\t*\t0\t0\tAC\tII\na\t0\tchr\t1\t60\t2M\t*\t0\t0\tGT\tII\n' },
    command: 'samtools sort -m 10M reads.sam -o sorted.bam',
    output: 'sorted.bam',
    result: 'samtools view sorted.bam',
    expected: /^a.*\nb/,
  },
  ImageMagick: {
    before: 'convert rose: rose.png',
    command: 'convert rose.png -resize 50% -annotate +2+12 Rose small.jpg',
    output: 'small.jpg',
    result: 'identify -format "%wx%h %#" small.jpg',
    expected: /^35x23/,
  },
  Graphviz: { files: { 'flow.dot': 'digraph { order -> invoice }' }, command: 'dot -Tsvg flow.dot', expected: />invoice</ },
  Java: {
    files: { 'Answer.java': 'class Answer { public static void main(String[] args) { System.out.println(6 * 7); } }' },
    command: 'java Answer.java',
    expected: /^42/,
  },
  'CMake with Fortran': {
    files: {
      'CMakeLists.txt': 'cmake_minimum_required(VERSION 3.13)\nproject(answer Fortran)\nadd_executable(answer answer.f90)\n',
      'answer.f90': 'print *, 6 * 7\nend\n',
    },
    command: 'sh -c "cmake -B build && cmake --build build"',
    output: 'build',
    result: 'build/answer',
    expected: /42/,
  },
};

export const REAL_PROGRAMS: Readonly<Record<string, RealProgram>> = { ...WITH_SEVERAL_FILES, ...WITH_TRAPS, ...OTHERS };
