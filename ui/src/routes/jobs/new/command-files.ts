import { fillPlaceholders, placeholdersIn } from '#contract/jobs/placeholders.ts';
import { escapeGlob, globMatcher } from '#runtime/files/glob.ts';

/** Guesses from a command's text which files it reads and writes. A guess only fills a field that the user sees, or causes a warning. */

const PROGRAM = /\.(sh|bash|py|r|jl|[cm]?js|ts|pl|rb|lua|awk|sed|jq|sql|ps1|bat|cmd|exe|jar|so|dll)$/i;
const DATA =
  /\.([ct]sv|txt|json[l]?|ndjson|ya?ml|toml|ini|cfg|conf|xml|html|md|pdf|xlsx?|docx|parquet|npy|npz|pt|onnx|h5|db|sqlite|dat|zip|tar|gz|png|jpe?g|gif|webp|tiff?|svg|mp[34]|wav|mov|mkv|blend|fa|fasta|fastq|bam)$/i;
const PROJECT_FILE =
  /^(readme.*|licen[cs]e.*|makefile|requirements.*\.txt|environment\.ya?ml|pyproject\.toml|package(-lock)?\.json|thumbs\.db|desktop\.ini)$/i;
const EXTENSION = /\.[a-z][a-z\d]*$|\.\d[a-z]\w*$/i;
const WORD = /\d?>>?|<|[;&|\n()]+|(?:'[^']*'|"[^"]*"|[^\s;&|()<>])+/g;
const BEFORE_OUTPUT = /^(1?>>?|tee|-o|--out(put)?(-?file)?)$/;

interface Word {
  /** Without quotes, an option's name and a leading `./`. */
  readonly path: string;
  /** The command is written as if it created this file. */
  readonly isWritten: boolean;
  readonly isStarted: boolean;
}

/** The words that can be paths in the working directory. */
function wordsOf(script: string): Word[] {
  const tokens = Array.from(script.replaceAll(/^\s*#.*/gm, '').match(WORD) ?? [], (token) => token.replaceAll(/["']/g, ''));
  return tokens.flatMap((token, n) => {
    const [, option, text = ''] = /^(?:([\w-]+)=)?(.*)$/s.exec(token) ?? [];
    const before = option ?? tokens[n - 1] ?? '';
    const path = text.replace(/^\.\//, '');
    if (/^([-/~]|\.\.\/)|[$`:;()\\\n]/.test(path) || before.startsWith('2>')) return [];
    return { path, isWritten: BEFORE_OUTPUT.test(before), isStarted: text !== path && /^[;&|\n(]*$/.test(before) };
  });
}

/** The files that the command names and does not appear to create. */
export function namedInputs(script: string, known: ReadonlySet<string> = new Set()): string[] {
  const words = wordsOf(script);
  const written = new Set(words.flatMap(({ path, isWritten }) => (isWritten ? path : [])));
  const looksLikeFile = ({ path, isStarted }: Word): boolean =>
    !/[\s*?[{]|^\./.test(path) && (isStarted || PROGRAM.test(path) || DATA.test(path));
  const named = words.filter((word) => !written.has(word.path) && (known.has(word.path) || looksLikeFile(word)));
  return [...new Set(named.map(({ path }) => path))];
}

/** Output patterns for the files that the command appears to create, such as `*.jpg` for `{stem}.jpg`. */
export function suggestedOutputs(script: string, paths: readonly string[]): string[] {
  const words = wordsOf(script).filter(({ path }) => EXTENSION.test(path) && !/\s/.test(path));
  const patterns = words.flatMap(({ path, isWritten }) => {
    const isPerShard = placeholdersIn(path).length > 0;
    // A fixed name that occurs again is an intermediate file.
    if (!isPerShard) return isWritten && words.filter((other) => other.path === path).length === 1 ? path : [];
    const wildcards = fillPlaceholders(path.replace(/^\{file\}/, '**/*'), () => '*');
    const pattern = wildcards.replaceAll(/%\d*d/g, '*').replaceAll(/\*+(?!\*?\/)/g, '*');
    if (!paths.some(globMatcher([pattern]))) return pattern;
    // The wildcard would return added files too. `data/{id}.csv` is then an input, unlike `{stem}.jpg` among other pictures.
    return isWritten || /^[^/]*\{(stem|name)\}[^/]*$/.test(path) ? path : [];
  });
  return [...new Set(patterns)];
}

/** Patterns that match every visible data file, and no other. Programs, and the files that the command names, stay shared. */
export function suggestedPatterns(script: string, paths: readonly string[]): string[] {
  const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
  const named = new Set(namedInputs(script, new Set(paths)));
  const candidates = paths.filter((path) => !/(^|\/)(\.|__pycache__\/)/.test(path) && !named.has(path));
  const data = candidates.filter((path) => !PROGRAM.test(path) && !PROJECT_FILE.test(nameOf(path)));
  // Without data, the programs are what the command works on.
  const chosen = new Set(data.length > 0 ? data : candidates);
  const others = paths.filter((path) => !chosen.has(path));
  const verdicts = new Map<string, boolean>();
  function isExact(pattern: string): boolean {
    const verdict = verdicts.get(pattern) ?? !others.some(globMatcher([pattern]));
    verdicts.set(pattern, verdict);
    return verdict;
  }
  const nested = new Set([...chosen].flatMap((path) => /^[^/]+\/(?=.*\/)/.exec(path) ?? []));
  const patterns = Array.from(chosen, (path) => {
    const name = nameOf(path);
    const folder = escapeGlob(path.slice(0, -name.length));
    const top = path.slice(0, path.indexOf('/') + 1);
    const ending = `*${/\.\w+$/.exec(name)?.[0] ?? ''}`;
    const widestFirst = [
      ...(nested.has(top) ? [`${escapeGlob(top)}**/${ending}`] : []),
      folder + ending,
      folder + escapeGlob(/^[^\d.]*/.exec(name)?.[0] || name.charAt(0)) + ending,
    ];
    return widestFirst.find(isExact) ?? escapeGlob(path);
  });
  return [...new Set(patterns)].sort();
}
