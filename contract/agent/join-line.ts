/**
 * The one-line commands that join a machine (docs/operate/machines.md), and those that install the CLI and log in (docs/start/login.md).
 */

/** The response of `GET /api/join`: the SHA-256 of each join script. */
export interface JoinScripts {
  readonly sh: string;
  readonly powershell: string;
}

export interface JoinSettings {
  readonly scripts: JoinScripts;
  /** The origin at which machines reach the grid. */
  readonly url: string;
  readonly gridKey: string;
  readonly token: string;
  /** The pin of the grid's certificate. Without it, an https URL is verified against the machine's certificate authorities. */
  readonly pin?: string | undefined;
  /** The release key whose updates the machine accepts. */
  readonly updates?: string | undefined;
}

/** The response of `GET /api/cli`: what a login line contains besides the URL and the code. */
export interface GridPins {
  /** Null unless the grid's certificate is self-signed. */
  readonly pin: string | null;
  /** The pin of a certificate from an authority. No line should contain it, because the key may change at each renewal. */
  readonly issuedPin?: string;
  /** The coordinator's CORPGRID_PUBLIC_URL. */
  readonly publicUrl?: string | undefined;
}

export interface CliSource extends GridPins {
  readonly scripts: JoinScripts;
  readonly gridKey: string;
  /** The grid has an identity provider. */
  readonly hasSso: boolean;
  /** Authorises only the download of the CLI, for 30 minutes. */
  readonly downloadToken: string;
}

export const DOWNLOAD_TOKEN_PREFIX = 'cgd_';

export const isDownloadToken = (text: string): boolean => text.startsWith(DOWNLOAD_TOKEN_PREFIX);

/** A login code can be exchanged for its API key once, within this time. */
export const LOGIN_CODE_DAYS = 3;
export const LOGIN_CODE_PREFIX = 'cgl_';

export const isLoginCode = (text: string): boolean => text.startsWith(LOGIN_CODE_PREFIX);

export interface LoginSettings extends CliSource {
  readonly url: string;
  /** A login code, or a download token for a line that only installs the CLI. */
  readonly code: string;
  /** The lines contain the download token instead of the code, and the user signs in through the identity provider. */
  readonly sso?: boolean;
}

interface Lines {
  readonly sh: string;
  readonly powershell: string;
}

/** Windows' curl otherwise refuses a certificate whose revocation it cannot check, as is common with private authorities. */
const REVOCATION = '--ssl-revoke-best-effort';

/** No value needs escaping inside single or double quotes, in either shell. */
function checked(value: string): string {
  if (/^[\w.:/+=;@[\]-]+$/.test(value)) return value;
  throw new RangeError(`${JSON.stringify(value)} cannot be part of a join line`);
}

const quoted = (value: string): string => (/^[\w.:/+=-]+$/.test(checked(value)) ? value : `'${value}'`);

export function joinLines({ scripts, url, gridKey, token, pin, updates }: JoinSettings): Lines {
  return scriptLines('join', scripts, { url, pin, 'grid-key': gridKey, token, updates });
}

/** `installed` is for a user who has the CLI. */
export function loginLines(settings: LoginSettings): Lines & { readonly installed: string } {
  const { scripts, url, gridKey, pin, sso = false } = settings;
  const code = sso ? settings.downloadToken : settings.code;
  const { sh, powershell } = scriptLines('login', scripts, { url, pin: pin ?? undefined, 'grid-key': gridKey, code });
  const more = sso ? ' --sso' : '';
  return { sh: sh + more, powershell: powershell + more, installed: loginCommand(url, pin, sso ? ['--sso'] : ['--code', code]) };
}

/** Without `options`, the command asks for the key. */
export function loginCommand(url: string, pin: string | null, options: readonly string[]): string {
  return `corpgrid login ${[url, ...(pin === null ? [] : ['--pin', pin]), ...options].map(quoted).join(' ')}`;
}

type ScriptOptions = Pick<JoinSettings, 'url' | 'pin'> & Readonly<Record<string, string | undefined>>;

/** Each line downloads its script, checks the script's hash, and ends in the script's arguments, so that more can be appended. */
function scriptLines(kind: 'join' | 'login', scripts: JoinScripts, options: ScriptOptions): Lines {
  const { url, pin } = options;
  const given = Object.entries(options);
  const mismatch = `corpgrid: the ${kind} script does not match its hash; ask for a new ${kind} line`;
  const args = (quote: (value: string) => string): string =>
    given.flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, quote(value)])).join(' ');
  const curl = (quote: string, script: string): string =>
    `-fsSg ${pin === undefined ? '' : `-k --pinnedpubkey ${quote}${checked(pin)}${quote} `}${quote}${checked(url)}/join/${script}${quote}`;
  // `$(…)` drops the script's last line break, and printf puts it back.
  const sh = [
    `s=$(curl ${curl('"', 'join.sh')}) || exit`,
    `case $(printf "%s\\n" "$s" | { sha256sum || shasum -a 256; } 2>/dev/null) in ${checked(scripts.sh)}*) exec sh -c "$s" join "$@";; esac`,
    `echo "${mismatch}" >&2`,
    'exit 1',
  ];
  // Plain `curl` is an alias of Invoke-WebRequest in Windows PowerShell. The script is ASCII, so the console's encoding does not matter.
  const powershell = [
    `$s = (& (Get-Command curl -CommandType Application)[0] ${pin === undefined ? `${REVOCATION} ` : ''}${curl("'", 'join.ps1')}) -join [char]10`,
    `if ($LASTEXITCODE) { throw 'corpgrid: cannot download the ${kind} script' }`,
    '$b = [IO.MemoryStream]::new([Text.Encoding]::UTF8.GetBytes($s + [char]10))',
    `if ((Get-FileHash -InputStream $b).Hash -ne '${checked(scripts.powershell)}') { throw '${mismatch}' }`,
    '& ([scriptblock]::Create($s)) @args',
  ];
  return {
    sh: `sh -c '${sh.join('; ')}' ${kind} ${args(quoted)}`,
    // PowerShell would read an unquoted key such as 12e3… as a number.
    powershell: `& { ${powershell.join('; ')} } ${args((value) => `'${checked(value)}'`)}`,
  };
}
