import { readFileSync, realpathSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import path from 'node:path';

import { Capture, captureVariable, MIN_STACK_BYTES } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { VariableName } from '#contract/jobs/process-fields.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

import { isSecretVariable } from '../file-rules/secrets.ts';
import { searchedFolders, type Variables } from '../installed/locate-program.ts';

/** The settings of the user's process that the shards of a captured job get. */

const OF_THIS_MACHINE = new RegExp(
  [
    // The login and the shell.
    /(SSH|DBUS|GPG|SUDO|SYSTEMD|GNOME|GTK|QT_IM|WSL2?)_\w+|XDG_(SESSION|SEAT|VTNR|RUNTIME|CURRENT|MENU)\w*|KDE_(FULL_)?SESSION\w*|WSLENV/,
    /KRB5CCNAME|(WAYLAND_)?DISPLAY|XAUTHORITY|HOSTNAME|MAIL|MOTD_SHOWN|SESSION_MANAGER|DESKTOP_SESSION|INVOCATION_ID|JOURNAL_STREAM/,
    /_|SHLVL|(OLD)?PWD|TMPDIR|HIST(CONTROL|FILE|(FILE)?SIZE|IGNORE|TIMEFORMAT)|PS[0-4]|PROMPT_COMMAND/,
    // The terminal.
    /TERM(CAP|INFO|_PROGRAM\w*|_SESSION_ID)?|COLORTERM|LS_COLORS|LESS(OPEN|CLOSE)?|TMUX(_PANE)?|STY|WINDOWID/,
    /(VTE|VSCODE|KITTY|KONSOLE|ITERM)_\w+|WT_(SESSION|PROFILE_ID)/,
    /(npm_config_)?(https?|ftp|all|no)_proxy|(HTTPS?|FTP|ALL|NO)_PROXY/,
    /(CUDA|HIP|ROCR)_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL|TRITON_LIBCUDA_PATH|(__NV|__GLX?)_\w+/,
    /NVIDIA_(VISIBLE_DEVICES|DRIVER_CAPABILITIES|REQUIRE_\w+)|VK_(ICD_FILENAMES|(ADD_)?(DRIVER_FILES|LAYER_PATH)|(INSTANCE|LOADER)_\w+)/,
    // CorpGrid, and the npm that may have started it.
    /CORPGRID_\w*|GRID_(CAPTURE|(OUTER_)?INPUTS)|npm_(lifecycle_\w+|package_\w+|command|(node_)?execpath|config_(local_prefix|user_agent))|INIT_CWD/,
  ]
    .map(({ source }) => `^(${source})$`)
    .join('|'),
);

/** The variables with unusual names share one, which Linux limits to 128 KiB. */
const MAX_UNUSUAL_BYTES = 100_000;

export interface UserSettings {
  readonly capture: Capture;
  readonly variables: Readonly<Record<string, string>>;
  /** The names of the variables that are not sent, by the reason. */
  readonly leftOut: ReadonlyMap<string, readonly string[]>;
}

function stackBytes(): number | null {
  const [, soft] = /^Max stack size +(\S+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
  return soft === 'unlimited' ? null : Math.max(Number(soft), MIN_STACK_BYTES);
}

/** @throws GridError BAD_SPEC if no sandbox can have this working directory */
export function userSettings(workdir: string, { env = {}, secrets = [], network }: FileWork, local: Variables): UserSettings {
  const home = local['HOME'] ?? homedir();
  const { data: capture } = Capture.safeParse({
    workdir,
    home,
    user: ifPossible(() => userInfo().username) ?? 'job',
    stackBytes: stackBytes(),
  });
  if (capture === undefined)
    throw new GridError('BAD_SPEC', `a shard cannot work in ${workdir} with the home folder ${home}`, {
      fix: 'start the job from a folder outside /run, /dev, /proc and /sys, and set HOME to an absolute path',
    });
  const isOwn = (name: string, value: string): boolean =>
    OF_THIS_MACHINE.test(name) ||
    name in env ||
    secrets.includes(name) ||
    (name.startsWith('OPENAI_') && network?.grid === true) ||
    (name === 'NODE_COMPILE_CACHE' && [ROOT, CACHE_FOLDER].some((folder) => value.startsWith(folder)));
  const given = Object.entries(local).flatMap(([name, value]) =>
    value === undefined || isOwn(name, value) ? [] : [[name, value] as const],
  );
  const withheld = given.flatMap(([name, value]) => (isSecretVariable(name, value) ? name : [])).sort();
  const PATH = searchedFolders(local)
    .filter((folder) => folder !== path.join(ROOT, 'node_modules/.bin'))
    .join(':');
  const sent = given.filter(([name]) => !withheld.includes(name)).sort(([a], [b]) => (a < b ? -1 : 1));
  const variables: Record<string, string> = {};
  const unusual: [string, string][] = [];
  const tooLarge: string[] = [];
  for (const [name, value] of sent) {
    if (VariableName.safeParse(name).success) variables[name] = value;
    else if (Buffer.byteLength(JSON.stringify(captureVariable({ ...capture, variables: [...unusual, [name, value]] }))) > MAX_UNUSUAL_BYTES)
      tooLarge.push(name);
    else unusual.push([name, value]);
  }
  const { PWD = workdir, TMPDIR = '/tmp' } = local;
  const reasons = [
    ['looks secret; --secret gives a job one', withheld],
    ['is too large; define it in the script', tooLarge],
    ['names a folder of this machine; shards use /tmp', TMPDIR === '/tmp' || 'TMPDIR' in env ? [] : ['TMPDIR']],
    ['leads through a link; shards get the real path', PWD !== workdir && ifPossible(() => realpathSync(PWD)) === workdir ? ['PWD'] : []],
  ] as const;
  return {
    capture: { ...capture, ...(unusual.length > 0 && { variables: unusual }) },
    variables: { ...variables, HOME: home, PATH },
    leftOut: new Map(reasons.filter(([, names]) => names.length > 0)),
  };
}
