/** The one-line commands that join a machine (docs/machines.md). */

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

const MISMATCH = 'corpgrid: the join script does not match its hash; ask for a new join line';

/** No value needs escaping inside single or double quotes, in either shell. */
function checked(value: string): string {
  if (/^[\w.:/+=;@[\]-]+$/.test(value)) return value;
  throw new RangeError(`${JSON.stringify(value)} cannot be part of a join line`);
}

const quoted = (value: string): string => (/^[\w.:/+=-]+$/.test(checked(value)) ? value : `'${value}'`);

/** Each line downloads its script, checks the script's hash, and ends in the script's arguments, so that more can be appended. */
export function joinLines({ scripts, url, gridKey, token, pin, updates }: JoinSettings): { sh: string; powershell: string } {
  const given = Object.entries({ url, pin, 'grid-key': gridKey, token, updates });
  const args = (quote: (value: string) => string): string =>
    given.flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, quote(value)])).join(' ');
  const curl = (quote: string, script: string): string =>
    `-fsSg ${pin === undefined ? '' : `-k --pinnedpubkey ${quote}${checked(pin)}${quote} `}${quote}${checked(url)}/join/${script}${quote}`;
  // `$(…)` drops the script's last line break, and printf puts it back.
  const sh = [
    `s=$(curl ${curl('"', 'join.sh')}) || exit`,
    `case $(printf "%s\\n" "$s" | { sha256sum || shasum -a 256; } 2>/dev/null) in ${checked(scripts.sh)}*) exec sh -c "$s" join "$@";; esac`,
    `echo "${MISMATCH}" >&2`,
    'exit 1',
  ];
  // Plain `curl` is an alias of Invoke-WebRequest in Windows PowerShell. The script is ASCII, so the console's encoding does not matter.
  const powershell = [
    `$s = (& (Get-Command curl -CommandType Application)[0] ${curl("'", 'join.ps1')}) -join [char]10`,
    "if ($LASTEXITCODE) { throw 'corpgrid: cannot download the join script' }",
    '$b = [IO.MemoryStream]::new([Text.Encoding]::UTF8.GetBytes($s + [char]10))',
    `if ((Get-FileHash -InputStream $b).Hash -ne '${checked(scripts.powershell)}') { throw '${MISMATCH}' }`,
    '& ([scriptblock]::Create($s)) @args',
  ];
  return {
    sh: `sh -c '${sh.join('; ')}' join ${args(quoted)}`,
    // PowerShell would read an unquoted key such as 12e3… as a number.
    powershell: `& { ${powershell.join('; ')} } ${args((value) => `'${checked(value)}'`)}`,
  };
}
