import { spawnSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { WEBGPU } from '#agent/drivers/kernel/kernel-process.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

/** A system program that some tests need. */
export interface Tool {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  /** Describes the tests that cannot run without it. */
  readonly without: string;
  /** Test files that are excluded without it. Individual tests in other files skip themselves. */
  readonly files?: readonly string[];
  /** Only tests in slow files skip themselves without it. */
  readonly isSlow?: boolean;
}

const GIVEN_SERVERS = 'tests/integration/given-servers.slow.test.ts';
const NETWORK = 'tests/faults/network.slow.test.ts';
const MANUAL = 'tests/integration/manual.slow.test.ts';
const OLLAMA_CLIENTS = 'tests/conformance/ollama-clients.slow.test.ts';
const outside = (name: string): string => `tests/integration/outside/${name}.slow.test.ts`;
const machines = (name: string): string => `tests/integration/machines/${name}.slow.test.ts`;
const builds = (name: string): string => `tests/integration/builds/${name}.slow.test.ts`;
const python = (name: string): string => `tests/integration/python/${name}.slow.test.ts`;
const BUILDS = ['conda', 'packages', 'images', 'pypi', 'functions'].map(builds);
const TRANSCRIPTION = globSync('tests/{integration/transcription/*,e2e/ui-transcription}.slow.test.ts', { cwd: ROOT });
const PYTHON_EXECUTOR = 'tests/integration/python/executor.slow.test.ts';
const platforms = (name: string): string => `tests/integration/platforms/${name}.slow.test.ts`;
const HUB_FILE = `${process.env['HF_ENDPOINT'] || 'https://huggingface.co'}/HuggingFaceTB/SmolLM2-135M-Instruct/resolve/main/config.json`;
const filesThatMatch = (text: RegExp): string[] =>
  globSync('tests/{integration,faults,conformance}/**/*.test.ts', { cwd: ROOT }).filter((file) =>
    text.test(readFileSync(path.join(ROOT, file), 'utf8')),
  );
export const BUBBLEWRAP: Tool = {
  name: 'bubblewrap',
  command: 'bwrap',
  args: ['--version'],
  without: 'the sandbox of attempts (tests/unit/agent)',
  files: [
    'built-environments.slow',
    'commands',
    'commands.slow',
    'sdk.slow',
    'workers.slow',
    'functions.slow',
    'references.slow',
    'package.slow',
  ]
    .map((name) => `tests/integration/${name}.test.ts`)
    .concat(BUILDS, TRANSCRIPTION),
};
/** What is left out where commands run in the grade `own`. Tests of other files skip themselves. */
export const USER_NAMESPACES: Tool = {
  ...BUBBLEWRAP,
  name: 'user namespaces',
  without: 'bubblewrap’s isolation, warm sandboxes, overlays, exec, images, networks and GPUs of commands',
  files: [
    'tests/integration/builds/image-job.test.ts',
    ...(BUBBLEWRAP.files ?? []).filter((file) => file.includes('.slow.') && file !== builds('functions')),
  ],
};
const TOOLS: readonly Tool[] = [
  { name: 'chromium', command: 'chromium', args: ['--version'], without: 'the web UI in a real browser (tests/e2e)' },
  { name: 'unshare', command: 'unshare', args: ['--version'], without: 'the embedded PostgreSQL under root' },
  BUBBLEWRAP,
  {
    name: 'bubblewrap-0.12',
    command: '/bin/sh',
    args: ['-c', '(echo bubblewrap 0.12; bwrap --version || echo) | sort --check=quiet --version-sort'],
    without: 'jobs in a container image',
    files: ['tests/integration/builds/image-job.test.ts', builds('images'), builds('local-image')],
  },
  { name: 'perl', command: '/usr/bin/perl', args: ['-e', '1'], without: 'commands in the sandbox (tests/unit/agent)' },
  {
    name: 'system-node',
    command: '/bin/sh',
    args: ['-c', 'test -x /usr/bin/node || test -x /usr/local/bin/node'],
    without: '`grid.workers` with the machine’s own Node',
    files: ['tests/integration/functions.slow.test.ts'],
  },
  {
    name: 'runtimes',
    command: '/bin/sh',
    args: ['-c', 'test -x /usr/bin/javac && test -x /usr/bin/Rscript && command -v go && test -x "$CORPGRID_RUNTIMES/bin/mpirun"'],
    without: 'Java, R, Go, Node, Open MPI and Python’s parallel libraries as jobs, with the prefix that CORPGRID_RUNTIMES names',
    files: ['tests/unit/agent/drivers/process/runtimes.slow.test.ts'],
  },
  {
    name: 'workloads',
    command: '/bin/sh',
    args: ['-c', 'for name in make gcc python3 ffmpeg convert; do test -x /usr/bin/$name || exit; done'],
    without: 'make, gcc, Python, ffmpeg and ImageMagick as jobs',
    files: [
      'tests/unit/agent/drivers/process/real-programs.slow.test.ts',
      'tests/integration/commands.slow.test.ts',
      platforms('seatbelt'),
    ],
  },
  {
    name: 'everyday-programs',
    command: '/bin/sh',
    args: [
      '-c',
      'for name in make ninja cmake g++ m4 git patch zip unzip xz cpio rsync sqlite3 pytest-3 Rscript ruby lua5.4 gawk jq bc file convert dot; do test -x /usr/bin/$name || exit; done; test -e /usr/share/i18n/locales/en_US',
    ],
    without: 'the comparison of everyday programs, locally and on a grid',
    files: ['everyday-programs', 'command-files'].map((name) => `tests/integration/${name}.slow.test.ts`),
  },
  {
    name: 'libpq',
    command: '/bin/sh',
    args: ['-c', 'test -x /usr/bin/gcc && test -e /usr/include/postgresql/libpq-fe.h'],
    without: 'Python packages from PyPI, some of which are compiled',
    files: [builds('pypi')],
  },
  {
    name: 'qemu',
    command: '/bin/sh',
    args: ['-c', 'qemu-system-x86_64 --version && test "$(uname -m)" = x86_64 && test -x "$CORPGRID_TEST_GUEST/bin/busybox"'],
    without: 'a real cgroup, in a virtual machine with the kernel that CORPGRID_TEST_GUEST names (docs/internals/testing.md)',
    files: ['tests/integration/cgroup-guest.slow.test.ts'],
  },
  {
    name: 'debian-guest',
    command: '/bin/sh',
    args: [
      '-c',
      'for name in qemu-system-x86_64 qemu-img ssh nc ansible-playbook lintian; do command -v $name || exit; done; test "$(uname -m)" = x86_64 && test -e "$CORPGRID_TEST_DEBIAN/root.img"',
    ],
    without:
      'the Debian package and the services under systemd, in the virtual machine that CORPGRID_TEST_DEBIAN names (docs/internals/testing.md)',
    files: [machines('debian')],
  },
  {
    name: 'debootstrap',
    command: '/bin/sh',
    args: ['-c', 'test "$(id -u)" = 0 && debootstrap --version && micromamba --version'],
    without: 'the README on a minimal Debian, which needs root',
    files: ['tests/integration/plain-machine.slow.test.ts'],
  },
  {
    name: 'umoci',
    command: 'umoci',
    args: ['--version'],
    without: 'flattened images against those that umoci unpacks',
    files: ['tests/unit/runtime/environments/umoci.slow.test.ts', builds('images')],
  },
  {
    name: 'micromamba',
    command: 'micromamba',
    args: ['--version'],
    without: 'builds of environments, whose tools come from conda-forge',
    files: [
      'tests/unit/agent/builds/image.slow.test.ts',
      'tests/integration/builds/image-job.test.ts',
      ...BUILDS,
      ...TRANSCRIPTION,
      builds('other-platforms'),
      builds('without-mounts'),
      platforms('mixed-fleet'),
      PYTHON_EXECUTOR,
      'tests/integration/upgrade-format-3.slow.test.ts',
      'tests/integration/platforms/windows-python.slow.test.ts',
      MANUAL,
    ],
  },
  {
    name: 'docker-registry',
    command: process.env['CORPGRID_DOCKER_REGISTRY'] ?? 'docker-registry',
    args: ['--version'],
    without: 'builds of images from a real registry',
    files: [builds('images')],
  },
  {
    name: 'nginx',
    command: process.env['CORPGRID_NGINX'] ?? 'nginx',
    args: ['-v'],
    without: 'coordinators behind nginx, and the documented backup',
    files: ['tests/integration/production.slow.test.ts'],
  },
  ...Object.entries({
    namespaces: 'unshare --net --mount --pid --fork sh -c "ip link add name lan type bridge && nft list ruleset"',
    wirefilter: 'command -v vde_switch && command -v wirefilter',
    haproxy: '"${CORPGRID_HAPROXY:-haproxy}" -v && openssl version',
    go: 'go version && python3 -c "import sys; sys.exit(sys.version_info < (3, 10))"',
  }).map(([name, check]) => ({
    name,
    command: '/bin/sh',
    args: ['-c', check],
    without: 'the production shape under network faults, which needs root, iproute2 and nftables',
    files: [NETWORK],
  })),
  {
    name: 'busybox',
    command: '/bin/sh',
    args: ['-c', 'gcc --version && /bin/busybox true && ! ldd /bin/busybox'],
    without: 'jobs in a container image, which is made of a static BusyBox',
    files: ['tests/unit/agent/drivers/process/environments.slow.test.ts', builds('images')],
  },
  { name: 'ps', command: 'ps', args: ['-p', String(process.pid)], without: 'the start time of a process as macOS reads it' },
  { name: 'script', command: 'script', args: ['--version'], without: 'Ctrl-C in a real terminal (tests/integration)' },
  {
    name: 'redis-server',
    command: 'redis-server',
    args: ['--version'],
    without: 'presence on a real Redis (tests/contract, tests/integration, tests/faults)',
    files: [
      'tests/contract/presence-redis.test.ts',
      'tests/contract/node-presence.test.ts',
      GIVEN_SERVERS,
      'tests/integration/outside/redis-failover.test.ts',
    ],
  },
  {
    name: 'radosgw',
    command: 'radosgw',
    args: ['--version'],
    without: 'objects on a real S3 (tests/contract, tests/integration)',
    files: ['tests/contract/objects-s3.slow.test.ts', GIVEN_SERVERS],
  },
  {
    name: 'webgpu',
    command: process.execPath,
    args: ['-e', `require('node:fs').accessSync(${JSON.stringify(WEBGPU)})`],
    without: 'GPU kernels (tests/unit/agent, tests/integration)',
  },
  {
    name: 'cuda-toolkit',
    command: '/bin/sh',
    args: [
      '-c',
      'g++ --version && cd "${CORPGRID_CUDA_TOOLKIT:-/usr/local/cuda}" && ls bin/ptxas targets/*/include/cuda.h targets/*/lib/libnvrtc.so.*',
    ],
    without: 'CUDA and Metal kernels on their doubles, which need g++ and the toolkit that CORPGRID_CUDA_TOOLKIT names',
    files: [
      'tests/contract/kernel-backends.slow.test.ts',
      'tests/integration/gateway/native-kernels.slow.test.ts',
      ...['cuda', 'metal'].map((name) => `tests/unit/agent/drivers/kernel/${name}.slow.test.ts`),
    ],
  },
  {
    name: 'vulkan',
    isSlow: true,
    command: process.execPath,
    args: ['-e', `require('node:fs').accessSync(process.env.CORPGRID_VULKAN ?? '')`],
    without: 'a model on two GPUs, with the driver that CORPGRID_VULKAN names (tests/integration/inference, docs/internals/testing.md)',
  },
  {
    name: 'llama-server',
    isSlow: true,
    command: process.env['CORPGRID_LLAMA_SERVER'] ?? 'llama-server',
    args: ['--version'],
    without: 'models on a real llama-server (tests/integration/inference)',
  },
  {
    name: 'gguf-split',
    command: (process.env['CORPGRID_LLAMA_SERVER'] ?? 'llama-server').replace(/llama-server$/, 'llama-gguf-split'),
    args: ['--version'],
    without: 'pulls of multi-part and converted models into a real grid',
    files: ['tests/integration/gateway/getting-models.slow.test.ts'],
  },
  {
    name: 'tokenizers',
    command: process.env['CORPGRID_TOKENIZERS_PYTHON'] ?? 'python3',
    args: ['-c', 'import tokenizers'],
    without: 'the tokens of converted models against Hugging Face’s tokenizers library',
    files: ['tests/integration/inference/converted-tokens.slow.test.ts'],
  },
  {
    name: 'hub',
    command: process.execPath,
    args: ['-e', `fetch(process.argv[1], { signal: AbortSignal.timeout(30_000) }).then(({ ok }) => process.exit(ok ? 0 : 1))`, HUB_FILE],
    without: 'trained models from Hugging Face, or from HF_ENDPOINT',
    files: [...filesThatMatch(/support\/(hub-models\.ts|speech\/)/), MANUAL],
  },
  {
    name: 'transformers',
    command: process.env['CORPGRID_REFERENCE_PYTHON'] ?? 'python3',
    args: ['-c', 'from importlib.metadata import version; version("torch"); version("sentence-transformers")'],
    without: 'trained models against transformers and sentence-transformers',
    files: filesThatMatch(/support\/(?:reference-python|transformers-completions|sentence-transformers)\.ts/),
  },
  {
    name: 'lm-eval',
    command: process.env['CORPGRID_LM_EVAL_PYTHON'] ?? 'python3',
    args: ['-c', 'from importlib.metadata import version; version("lm-eval"); version("torch"); version("accelerate")'],
    without: 'a score of lm-evaluation-harness through a grid',
    files: ['tests/integration/inference/lm-eval.slow.test.ts'],
  },
  {
    name: 'ollama',
    command: process.env['CORPGRID_OLLAMA'] ?? 'ollama',
    args: ['--help'],
    without: 'a real Ollama as an upstream (tests/integration/inference), and as the reference for its API',
    files: [OLLAMA_CLIENTS],
  },
  {
    name: 'ollama-clients',
    command: path.join(CACHE_FOLDER, 'ollama-clients/python/bin/python'),
    args: ['-c', 'import ollama'],
    without: 'Ollama’s packages for Python and JavaScript through `corpgrid proxy`',
    files: [OLLAMA_CLIENTS],
  },
  {
    name: 'postgresql-15',
    command: '/usr/lib/postgresql/15/bin/postgres',
    args: ['--version'],
    without: 'the oldest PostgreSQL that is supported (tests/contract, tests/integration)',
    files: [
      'tests/contract/store-postgres-15.slow.test.ts',
      GIVEN_SERVERS,
      outside('postgres-failover'),
      outside('pgbouncer'),
      outside('psql'),
    ],
  },
  {
    name: 'pgbouncer',
    command: '/usr/sbin/pgbouncer',
    args: ['--version'],
    without: 'a grid behind PgBouncer',
    files: [outside('pgbouncer')],
  },
  {
    name: 'curl',
    command: 'curl',
    args: ['--version'],
    without: 'a grid with TLS, and the join line',
    files: [
      'tests/integration/security/tls.slow.test.ts',
      python('install'),
      MANUAL,
      ...['join', 'installed', 'update', 'powershell', 'login-line'].map(machines),
      ...BUILDS,
    ],
  },
  {
    name: 'keycloak',
    command: '/bin/sh',
    args: ['-c', 'command -v java && command -v curl && test -x "$CORPGRID_KEYCLOAK/bin/kc.sh"'],
    without: 'sign-in through the Keycloak that CORPGRID_KEYCLOAK names',
    files: ['tests/e2e/keycloak.slow.test.ts'],
  },
  { name: 'systemd', command: 'systemd-analyze', args: ['--version'], without: 'the check of systemd units', files: [machines('units')] },
  {
    name: 'powershell',
    command: process.env['CORPGRID_POWERSHELL'] ?? 'pwsh',
    args: ['-Version'],
    without: 'the join line for PowerShell, and the sensors of WSL',
    files: [machines('powershell'), 'tests/integration/platforms/wsl.slow.test.ts'],
  },
  {
    name: 'gnome',
    command: '/bin/sh',
    args: ['-c', 'test -e "$CORPGRID_GNOME/complete" && unshare --mount --net true'],
    without: 'presence and sleep under GNOME, which need root and the folder of scripts/install-gnome.sh in CORPGRID_GNOME',
    files: ['tests/integration/platforms/gnome.slow.test.ts'],
  },
  {
    name: 'mingw-w64',
    command: 'x86_64-w64-mingw32-gcc',
    args: ['--version'],
    without: 'the declarations of the Windows API against its headers',
    files: [platforms('windows-headers')],
  },
  {
    name: 'qemu-arm',
    command: '/bin/sh',
    args: [
      '-c',
      'qemu-aarch64-static --version && test "$(uname -m)" = x86_64 && test -d "${CORPGRID_ARM_LIBC:-/usr/aarch64-linux-gnu}/lib"',
    ],
    without: 'environments for Linux on ARM and for macOS',
    files: [builds('other-platforms')],
  },
  {
    name: 'wine',
    command: '/bin/sh',
    args: ['-c', 'test -d "$CORPGRID_WINE/prefix" && WINEPREFIX=/ "$CORPGRID_WINE/run" wineserver64 --version'],
    without: 'the Windows code under the Wine that CORPGRID_WINE names (docs/internals/testing.md)',
    files: filesThatMatch(/support\/platforms\/wine\.ts/),
  },
  ...['wixl', 'msibuild'].map((name) => ({
    name,
    command: 'which',
    args: [name],
    without: 'the MSI',
    files: [platforms('msi')],
  })),
  ...['codex', 'opencode'].map((name) => ({
    name,
    command: process.env[`CORPGRID_${name.toUpperCase()}`] ?? name,
    args: ['--version'],
    without: 'the settings of docs/models/clients.md in the real coding agents',
    files: ['tests/conformance/coding-agents.slow.test.ts'],
  })),
  {
    name: 'espeak-ng',
    command: 'espeak-ng',
    args: ['--version'],
    without: 'the tests of transcription, which speak Spanish with it',
    files: ['tests/integration/transcription/transcription.slow.test.ts'],
  },
  {
    name: 'tmux',
    command: '/bin/sh',
    args: ['-c', 'tmux -V && test -x /usr/bin/top && test -x /usr/bin/vi'],
    without: 'exec and local runs in a real terminal',
    files: ['tests/integration/exec.slow.test.ts'],
  },
  { name: 'jq', isSlow: true, command: 'jq', args: ['--version'], without: 'the walk-through of docs/reference/http-api.md' },
  {
    name: 'python-socketio',
    isSlow: true,
    command: process.env['CORPGRID_SOCKETIO_PYTHON'] ?? 'python3',
    args: ['-c', 'import socketio, requests'],
    without: 'the Python example of docs/reference/socketio.md',
  },
  { name: 'tinyproxy', command: 'tinyproxy', args: ['-v'], without: 'a grid behind an HTTP proxy', files: [outside('http-proxy')] },
  {
    name: 'garage',
    command: process.env['CORPGRID_GARAGE'] ?? 'garage',
    args: ['--version'],
    without: 'objects and tenants’ buckets on a real Garage, and the credential chain of the AWS SDK',
    files: [
      'tests/contract/objects-garage.test.ts',
      'tests/contract/buckets-garage.test.ts',
      'tests/integration/buckets.slow.test.ts',
      outside('http-proxy'),
      python('connection'),
      NETWORK,
    ],
  },
];

/** The tools that are not installed, among the named ones or else all. */
export function missingTools(names?: readonly string[]): Tool[] {
  return TOOLS.filter(({ name }) => names?.includes(name) ?? true).filter(
    ({ command, args }) => spawnSync(command, args, { stdio: 'ignore' }).status !== 0,
  );
}

/** The tools named in CORPGRID_REQUIRE. If one is missing, the run fails instead of skipping its tests. */
export function requiredTools(): Set<string> {
  return new Set((process.env['CORPGRID_REQUIRE'] ?? '').split(',').filter((name) => name !== ''));
}
