import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { VARIABLE_NAMES } from '#bin/advice/variable-names.ts';
import { adminLimitsOf } from '#bin/commands/agent/system-agent.ts';
import { DEFAULT_URL, ROOT } from '#bin/commands/settings.ts';
import { MACHINE_SETTINGS, OR_NONE } from '#contract/agent/machine-limits.ts';
import type { Setting } from '#contract/setting.ts';

import { table } from './markdown.ts';

interface Variable {
  readonly meaning: string;
  readonly default?: string | undefined;
  /** The flag that overrides it. */
  readonly flag?: string;
}

function adminLimit(name: string, { flag, help, kind, reset }: Setting): Variable {
  const preset = Reflect.get(adminLimitsOf({}), name) as string | undefined;
  const meaning = `The admin’s \`${flag.replace(/ .*/, '')}\`: ${help.replace(OR_NONE, '')}`;
  return { meaning, default: preset ?? (kind === 'permission' && reset === undefined ? 'allow' : undefined) };
}

/** Every environment variable that configures the product, by the process that reads it. `checkVariables` compares it with the source. */
const VARIABLES: Readonly<Record<string, Readonly<Record<string, Variable>>>> = {
  'All processes': {
    HTTP_PROXY: { meaning: 'The [proxy](../operate/coordinators.md#behind-an-http-proxy) for `http:` and `ws:`' },
    HTTPS_PROXY: { meaning: 'The proxy for `https:` and `wss:`. Unset: that of `HTTP_PROXY`' },
    NO_PROXY: { meaning: 'Hosts that are reached directly, separated by commas' },
  },
  'Client commands': {
    CORPGRID_URL: {
      meaning: 'The address of the grid, or several separated by commas. Agents read it too',
      default: DEFAULT_URL,
      flag: '--url',
    },
    CORPGRID_KEY: { meaning: 'The API key', flag: '--key' },
    BROWSER: { meaning: 'The program with which `login --sso` opens its link', default: 'the system’s, if there is a display' },
    CORPGRID_COMMAND: { meaning: 'How hints name the CLI, for a wrapper or an alias', default: 'as it was started' },
    CORPGRID_ALLOW_UIDS: {
      meaning:
        'The ids of further users who may connect to `corpgrid proxy` and to published ports on Linux, such as `0` for a container that runs as root. On any system, `all` allows every user',
    },
    CORPGRID_CREDENTIALS: {
      meaning:
        'The file of [stored credentials](../start/login.md#stored-credentials), which `corpgrid up` writes too. `none`: no file is read or written',
      default: '~/.config/corpgrid/credentials.json',
    },
    CORPGRID_PIN: { meaning: "The [pin](../operate/security.md#tls) of the grid's TLS certificate. Agents read it too", flag: '--pin' },
  },
  Coordinator: {
    DATABASE_URL: {
      meaning:
        'A PostgreSQL 15 or newer, instead of the embedded one. For a private certificate authority, such as that of Amazon RDS, add `?sslmode=verify-full&sslrootcert=FILE`. `sslmode=require` verifies too, and `no-verify` does not. For a server at an IP address, such as Cloud SQL, add `?uselibpqcompat=true&sslmode=verify-ca&sslrootcert=FILE`',
    },
    REDIS_URL: {
      meaning:
        'A Redis in which several coordinators track which devices are connected. It holds nothing that must be durable. It may name [Sentinels](../operate/coordinators.md#postgresql-redis-and-s3)',
    },
    S3_ENDPOINT: {
      meaning: 'An S3 service for objects, instead of the data folder. Agents and clients must be able to reach it, unless it is relayed',
    },
    S3_RELAY: { meaning: '`on`: only coordinators connect to S3, and relay the transfers of agents and clients', default: 'off' },
    S3_BUCKET: { meaning: 'The bucket. It must be the same for all coordinators' },
    S3_REGION: { meaning: 'The region of the bucket', default: 'us-east-1' },
    S3_ACCESS_KEY_ID: { meaning: "The access key. Unset: the AWS SDK's credential chain. Agents and clients receive only signed URLs" },
    S3_SECRET_ACCESS_KEY: { meaning: 'The secret of the access key' },
    S3_SESSION_TOKEN: { meaning: 'The session token, if the access key is temporary' },
    CORPGRID_TLS: {
      meaning: '`auto` serves [TLS](../operate/security.md#tls) with an automatic certificate, and `off` plain HTTP',
      default: 'auto beyond loopback',
      flag: '--tls',
    },
    CORPGRID_TLS_CERT: { meaning: 'The file of a PEM certificate chain', flag: '--tls-cert' },
    CORPGRID_TLS_KEY: { meaning: 'The file of its private key', flag: '--tls-key' },
    CORPGRID_OIDC_ISSUER: {
      meaning: 'The issuer URL of the [OpenID provider](../operate/users.md#single-sign-on) for the web UI and `login --sso`',
    },
    CORPGRID_OIDC_CLIENT_ID: { meaning: 'The client id at that provider' },
    CORPGRID_OIDC_CLIENT_SECRET: { meaning: 'The client secret. Unset: a public client' },
    CORPGRID_OIDC_AUTH_METHOD: {
      meaning: 'How the secret is sent: `client_secret_post` or `client_secret_basic`',
      default: 'each that the provider offers, in this order',
    },
    CORPGRID_OIDC_KEY_HOURS: { meaning: 'Hours for which a key from `login --sso` is valid, from 1 to 8760', default: '168' },
    CORPGRID_OIDC_REDIRECT_URL: { meaning: 'The URL under which browsers reach the grid, followed by `/sign-in`' },
    CORPGRID_OIDC_ROLES: { meaning: 'Rules of the form `VALUE=ROLE` or `VALUE=ROLE:TENANT`, separated by commas' },
    CORPGRID_OIDC_CLAIM: { meaning: 'The claim whose values those rules name', default: 'groups' },
    CORPGRID_OIDC_SCOPES: { meaning: 'The scopes to request besides `openid`', default: 'email profile' },
    CORPGRID_TRUST_PROXY: {
      meaning: 'The [reverse proxies](../operate/coordinators.md#behind-nginx) whose `X-Forwarded-For` is believed',
      flag: '--trust-proxy',
    },
    CORPGRID_KEEP_EVENTS: {
      meaning: 'Days for which the [audit log](../operate/security.md#audit-log) keeps an entry',
      default: '365',
      flag: '--keep-events',
    },
    CORPGRID_BACKUP: { meaning: 'The folder of daily [backups](../operate/backup.md). Unset: none are made', flag: '--backup' },
    CORPGRID_KEEP_DAYS: {
      meaning: 'Days after which finished work is [deleted](../operate/retention.md). Unset: never',
      flag: '--keep-days',
    },
    CORPGRID_KEEP_ANSWERS: {
      meaning: 'Minutes for which the Responses API [stores responses](openai-api.md#stored-responses). Unset: none are stored',
      flag: '--keep-answers',
    },
    CORPGRID_AUDIT_SHARE: {
      meaning: 'The share of completions that are [audited](../internals/inference.md#audits), from 0 to 1',
      default: '0.05',
    },
    CORPGRID_BUCKET_HOSTS: {
      meaning:
        'Comma-separated `HOST:PORT` of [tenants’ S3 servers](../jobs/buckets.md#credentials) that have a loopback or link-local address, or one of this machine',
    },
    CORPGRID_SMTP_URL: {
      meaning:
        'The server for the mail of [notices](../jobs/notices.md): `smtp://[USER:PASSWORD@]HOST[:PORT]` (port 25; STARTTLS if offered, and always with a password beyond loopback) or `smtps://…` (port 465)',
    },
    CORPGRID_SMTP_FROM: { meaning: 'The sender of that mail' },
    CORPGRID_PUBLIC_URL: {
      meaning:
        'The grid’s URL for the automatic certificate, the links of notices, and login and join lines that are created over loopback',
      default: '`--advertise`, or else where the coordinator listens',
    },
    CORPGRID_SECRETS_KEY: {
      meaning:
        'Comma-separated keys that [encrypt secrets](../operate/security.md#the-key-of-secrets), the same on every coordinator. The first one encrypts',
      default: '`keys/secrets.key` in the data folder',
    },
    HF_TOKEN: { meaning: 'The access token for gated and private repositories. It is sent only to the origin of `HF_ENDPOINT`' },
    HF_ENDPOINT: { meaning: 'The model hub for `hf:` sources', default: 'https://huggingface.co' },
  },
  Agent: {
    CORPGRID_TOKEN: { meaning: 'The enrolment token. It is needed only until the machine has joined', flag: '--token' },
    CORPGRID_SITE: { meaning: 'The site of the machine, which jobs can select', flag: '--site' },
    CORPGRID_UPSTREAM_KEY: { meaning: 'The API key for the servers given with `--upstream`' },
    CORPGRID_BUILD_HOSTS: {
      meaning:
        'On a builder, further `HOST:PORT` patterns that [builds](../operate/builders.md#package-sources) may reach, separated by commas',
    },
    CORPGRID_BUILD_REGISTRIES: {
      meaning:
        'On a builder, the [registries](../operate/builders.md#container-images) that images may come from. Unset: any with a public address',
    },
    SSL_CERT_DIR: {
      meaning: 'The folder with the certificate authorities that a joined Linux machine trusts besides the public ones',
      default: '/etc/ssl/certs',
    },
    CUDA_VISIBLE_DEVICES: { meaning: 'The GPUs that CUDA may use' },
    SLURM_JOB_ID: { meaning: 'Set by Slurm. The agent offers only the cores, memory and GPUs that Slurm’s other variables name' },
    GGML_VK_VISIBLE_DEVICES: { meaning: 'The GPUs that Vulkan may use for models' },
    CORPGRID_ENGINE_MIRROR: {
      meaning: 'Also for coordinators: the URL of a folder with the [engines’ archives](../operate/gpus.md#engines)',
    },
    VK_DRIVER_FILES: { meaning: 'The Vulkan drivers, passed on to engines and kernels' },
    LD_LIBRARY_PATH: {
      meaning: 'On Linux, further folders with NVIDIA’s driver libraries or NVRTC, for [GPU jobs](../operate/gpus.md#gpu-programs)',
    },
    CUDA_PATH: { meaning: 'On Windows, the CUDA toolkit whose NVRTC compiles [kernels](../operate/gpus.md#kernels)' },
    CORPGRID_SOFTWARE_GPU: {
      meaning: 'For tests: `1` lets kernels run on a [software driver](../internals/testing.md#testing-without-a-gpu)',
    },
    CORPGRID_SYSTEM_ROOT: { meaning: "For tests: the folder that stands for `/` when the agent reads the machine's sensors and sessions" },
  },
  'Debian package and MSI': {
    CORPGRID_OPTIONS: { meaning: 'Options of `corpgrid agent`, in the [configuration file](../operate/roll-out.md#settings)' },
    ...Object.fromEntries(Object.entries(MACHINE_SETTINGS).map(([name, setting]) => [setting.variable, adminLimit(name, setting)])),
  },
  Launcher: {
    CORPGRID_CACHE_DIR: {
      meaning:
        "Where the installed package keeps Node, PostgreSQL, engines and the hashes of uploaded folders. Unset: the user's [cache](../start/install.md#folders). A clone uses it only for a user who does not own `.programs` or cannot write to it",
    },
    NODE_COMPILE_CACHE: {
      meaning: 'Where Node keeps the compiled code of commands that are not bundled. Unset: in the cache, or in `node_modules` of a clone',
    },
    NODE_OPTIONS: {
      meaning:
        'With `--import` or `--require`, as for tracing, a clone’s coordinator and agent start from their sources instead of a bundle',
    },
    MAMBA_EXE: {
      meaning:
        'The program that installs Node, PostgreSQL and the tools of a builder from conda-forge. Unset: `micromamba`, `mamba` or `conda` on the `PATH`, or else CorpGrid’s own micromamba',
    },
    CONDA_EXE: { meaning: 'The same; it is tried after `MAMBA_EXE`' },
  },
};

/** Variables of the operating system, of npm and of a shard, which the product reads but which are not settings. */
const NOT_SETTINGS =
  /^(PATH|PYTHONPATH|LD_PRELOAD|HOME|PWD|APPDATA|(SUDO_)?USER|TERM|TZ|SSH_CONNECTION|(WAYLAND_)?DISPLAY|DBUS_SYSTEM_BUS_ADDRESS|TMPDIR|INIT_CWD|KUBERNETES_SERVICE_HOST|GRID_INPUTS|NODE_ENV|LOCALAPPDATA|USERDOMAIN|PROCESSOR_\w+|XDG_\w+|CORPGRID_SHARDS)$/;
/** The settings of package managers, which a builder follows (docs/operate/builders.md). */
const OF_PACKAGE_MANAGERS = /^((UV|PIP)_\w+|CONDARC|MAMBARC|MAMBA_ROOT_PREFIX|NETRC|DOCKER_CONFIG|REGISTRY_AUTH_FILE)$/;
const READ = /\b(?:env|environment)(?:\['([A-Z][A-Z0-9_]+)'\]|\.([A-Z][A-Z0-9_]+)\b)(?! =[^=])|\bvariable: '([A-Z][A-Z0-9_]+)'/g;
const DESTRUCTURED = /\{([A-Z0-9_, ]+)\} = (?:process\.)?env/g;

/** @throws if the product reads a variable that the table lacks, or the table has one that the source does not mention */
function checkVariables(): void {
  const source = globSync('{runtime,contract/agent,store,actors,gateway,coordinator,agent,sdk,bin}/**/*.{ts,js}', {
    cwd: ROOT,
    exclude: (name) => path.basename(name) === 'node_modules',
  })
    .map((file) => readFileSync(path.join(ROOT, file), 'utf8'))
    .join('\n');
  const described = Object.values(VARIABLES).flatMap((group) => Object.keys(group));
  const read = new Set([
    ...Array.from(source.matchAll(READ), (match) => match[1] ?? match[2] ?? match[3] ?? ''),
    ...[...source.matchAll(DESTRUCTURED)].flatMap(([, names = '']) => names.split(',').map((name) => name.trim())),
  ]);
  const named = VARIABLE_NAMES.map((name) => `CORPGRID_${name}`);
  const problems = [
    ...[...read]
      .filter((name) => !described.includes(name) && !NOT_SETTINGS.test(name) && !OF_PACKAGE_MANAGERS.test(name))
      .map((name) => `add ${name}`),
    ...[...described.filter((name) => name.startsWith('CORPGRID_')), ...named]
      .filter((name) => described.includes(name) !== named.includes(name))
      .map((name) => `update ${name} in bin/advice/variable-names.ts`),
    ...described.filter((name) => !source.includes(name)).map((name) => `remove ${name}`),
  ];
  if (problems.length > 0) throw new Error(`the table in scripts/docs/configuration.ts differs from the source: ${problems.join(', ')}`);
}

export function configurationPage(): readonly string[] {
  checkVariables();
  const code = (text: string | undefined): string => (text === undefined ? '' : `\`${text}\``);
  return [
    '# Configuration',
    'CorpGrid is configured by [flags](cli.md) and by these environment variables. A flag overrides its variable. ' +
      '`corpgrid doctor` checks the configuration of the shell that it runs in.',
    ...Object.entries(VARIABLES).flatMap(([heading, group]) => [
      `## ${heading}`,
      table(
        ['variable', 'meaning', 'default', 'flag'],
        Object.entries(group).map(([name, variable]) => [code(name), variable.meaning, code(variable.default), code(variable.flag)]),
      ),
    ]),
  ];
}
