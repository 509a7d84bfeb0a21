import { oneLine } from '#agent/drivers/one-line.ts';

/** Turns what a package manager printed into the reason of a failed build: the tool's own words, and a fix. */

export type Tool = 'micromamba' | 'uv' | 'npm' | 'crane';

/** Ends a build. Its message is shown to the user. */
export class BuildFailure extends Error {
  /** Another builder may succeed. */
  readonly isMachineFault: boolean;

  constructor(message: string, isMachineFault = false) {
    super(message);
    this.isMachineFault = isMachineFault;
  }
}

const MAX_EXCERPT_LENGTH = 1200;

/** Advice of the tools that does not apply to a build, and lines without information. */
const NOISE: Readonly<Record<Tool, RegExp>> = {
  micromamba:
    /^warning |If you (run into|still are)|mamba clean|github\.com\/mamba-org|^(critical libmamba )?Could not solve for environment specs$/,
  uv: /^(Using Python|Resolved|Prepared|Download(ing|ed)|Building|Built) |^cause: (The build backend|Call to `)|^hint: Build failures usually/,
  npm: /^npm (warn|notice)|complete log of this run|^npm error( 404)?$|Note that you can also install|tarball, folder, http url/,
  crane: /^\d{4}\/\d\d\/\d\d /,
};

/**
 * What setuptools prints while it builds a source distribution, and what would push the error out of the excerpt: its progress, the
 * compiler's command lines, and its deprecation notices.
 */
const BUILD_PROGRESS =
  /^ +(\[std(out|err)\]|(running|creating|copying|writing|reading|adding|building) .*|.*[ ']-fPIC\b.*|.*Warning: .*\n +!!\n[^]*?\n +!!\n.*)$/gm;

const CHECK_NAME = 'check the name and the version of the package';
const FREE_SPACE = 'free disk space on the builder, or add another with `corpgrid builders add`';
const OTHER_PLATFORM = 'choose an image for that platform, or set constraints.arch to one that the image has';
const OTHER_BUILD = 'take this package from conda, or choose a version or a Python for which it has wheels';
const RELAX = 'relax the versions that conflict, or leave one of the packages out';

const NO_BINARY = /no (usable )?wheels|building from source is disabled|--no-build|does not exist \(perhaps|has no build for/i;

/** The first match applies. */
const FIXES: readonly (readonly [Tool | null, RegExp, string])[] = [
  [null, /No space left on device|ENOSPC/, FREE_SPACE],
  [
    'uv',
    /No such file or directory: '(\S*[/-])?(g?cc|[cg]\+\+)'|command '\S+' failed: No such file|Unknown compiler/,
    `the package needs a compiler: add \`--conda c-compiler,cxx-compiler\`, or ${OTHER_BUILD}`,
  ],
  ['uv', /fatal error: \S+\.h(pp)?: No such file/, `add the library that has this header with \`--conda\`, or ${OTHER_BUILD}`],
  [null, /certificate|CERT_/i, 'an admin must add the source’s certificate authority to the builder, as with SSL_CERT_FILE'],
  [
    null,
    /hash mismatch|EINTEGRITY|(sha256|checksum).*(match|incorrect|error)/i,
    'the source has another file than the lock names: resolve the packages again',
  ],
  ['crane', /no child with platform/, OTHER_PLATFORM],
  ['crane', /MANIFEST_UNKNOWN|NAME_UNKNOWN|NOT_FOUND|404 Not Found/, 'check the name and the tag of the image'],
  [
    'crane',
    /UNAUTHORIZED|DENIED|\b40[13]\b/,
    'check the name of the image; for a private one, an admin must run `docker login` on the builder',
  ],
  [null, /refused the builder’s credentials|\bE?401\b/, 'an admin must renew the builder’s credentials for that source'],
  [
    null,
    /cannot reach |Could not connect|ECONN|timed out/i,
    'try again; if it persists, an admin must check the builder’s package sources and proxy (`corpgrid doctor` there lists them)',
  ],
  // The explanation of a conflict may also list old builds whose dependencies no longer exist.
  ['micromamba', /conflicts with/, RELAX],
  [
    'micromamba',
    /does not exist \(perhaps|nothing provides/,
    `${CHECK_NAME}; one outside the builder’s channels needs its channel, as in bioconda::samtools`,
  ],
  ['micromamba', /not installable|incompatible/, RELAX],
  ['micromamba', /not loaded|repodata/, 'check the names of the channels'],
  ['micromamba', /\b404\b/, 'the channel no longer has a file of the lock: resolve the packages again'],
  ['uv', /not found in the (package registry|provided package locations)|there (is|are) no versions? of/, CHECK_NAME],
  [
    'uv',
    /on the following platforms?: `(win|macos)(?![^;]*linux)/,
    'the package is not for Linux: leave it out, or give it a marker such as `; sys_platform == "win32"`',
  ],
  ['uv', /Failed to build|no wheels with a matching/, OTHER_BUILD],
  ['uv', /require-hashes/, 'pin every requirement with its hashes, or none'],
  ['uv', /No solution found/, RELAX],
  ['npm', /E404|ETARGET/, CHECK_NAME],
  ['npm', /ERESOLVE/, RELAX],
  ['npm', /EUSAGE/, 'update the lockfile with `npm install`'],
  ['npm', /EBADPLATFORM/, 'leave the package out, or set constraints.arch to an architecture that it supports'],
  ['npm', /command failed/, 'an install script failed; the tools that it needs can come from conda'],
];

export interface ToolFailure {
  readonly tool: Tool;
  /** What the step was for, as in "could not solve the packages". */
  readonly goal: string;
  readonly output: string;
  /** The first `host:port` that the proxy refused. */
  readonly refused?: string | undefined;
  /** The platform of a cross build. */
  readonly crossPlatform?: string;
}

/** Joins the lines of a tool's output so that its separate statements stay apart. The branches of a tree continue the line above them. */
function statementsOf(tool: Tool, output: string): string {
  const seen = new Set<string>();
  let text = '';
  for (const raw of (tool === 'uv' ? output.replaceAll(BUILD_PROGRESS, '') : output).split(/[\r\n]+/)) {
    const line = raw.replace(/^[\s│├└─╰▶×]+/, '').trimEnd();
    const isBranch = /^[\s│]*[├└╰]/.test(raw);
    if (line === '' || NOISE[tool].test(line) || (seen.has(line) && !isBranch)) continue;
    seen.add(line);
    if (text !== '') text += /([.,;:]|\brequires?)$/.test(text) ? ' ' : isBranch ? ': ' : '; ';
    text += line.replace(/^(npm error|corpgrid:|Error:|error:?|(error|critical) +libmamba)\s+/, '');
  }
  // micromamba writes "any version" and "any build" as asterisks.
  return tool === 'micromamba' ? text.replaceAll(/( =\*)? \*(?=[ ,;])/g, '') : text;
}

export function explainFailure({ tool, goal, output, refused, crossPlatform }: ToolFailure): string {
  const text = statementsOf(tool, output);
  // The cause is at the start of a solver's explanation, and at the end of a compiler's output.
  const half = MAX_EXCERPT_LENGTH / 2;
  const excerpt = oneLine(
    text.length <= MAX_EXCERPT_LENGTH ? text : `${text.slice(0, half)} … ${text.slice(-half)}`,
    MAX_EXCERPT_LENGTH + 3,
  );
  const variable = tool === 'crane' ? 'CORPGRID_BUILD_REGISTRIES' : 'CORPGRID_BUILD_HOSTS';
  const known =
    crossPlatform !== undefined && NO_BINARY.test(text)
      ? `${crossPlatform} needs a binary package of that name and version: choose another version or source (--conda, --pip), give a requirement a marker such as \`; sys_platform == "linux"\`, or leave that system out of --os`
      : FIXES.find(([of, pattern]) => (of ?? tool) === tool && pattern.test(text))?.[2];
  const fix = refused === undefined ? known : `an admin can allow ${refused} with ${variable} on the builder`;
  return `${tool} could not ${goal}: ${excerpt.replace(/\.$/, '') || 'it gave no reason'}. Fix: ${fix ?? 'see the log of the build'}`;
}

/** The packer rejects its input with one line. Anything else on its stderr is a crash, which other packages would not avoid. */
export function explainPackFailure(stderr: string, how: string): string {
  const rejection = /^the environment cannot be packed: .*/m.exec(stderr)?.[0].replace(/: use an image .*/, '');
  const crash = /^\[?(\w*Error\b.*?)\]?( \{)?$/m.exec(stderr)?.[1] ?? /^(FATAL ERROR|bwrap): .*/m.exec(stderr)?.[0];
  const problem = oneLine(
    rejection ?? `the builder’s packer ended with ${how}${crash === undefined ? '' : `: ${crash}`}`,
    MAX_EXCERPT_LENGTH,
  );
  if (/ENOSPC|EDQUOT|no space|disk is full/i.test(problem)) return `${problem}. Fix: ${FREE_SPACE}`;
  if (rejection === undefined)
    return `${problem}. Fix: an admin must run \`corpgrid doctor\` on the builder; the log of the build has the details`;
  return `${problem}. Fix: ${rejection.includes(': the image is for ') ? OTHER_PLATFORM : 'choose other packages or another image'}`;
}
