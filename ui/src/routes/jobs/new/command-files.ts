import { fillPlaceholders, placeholdersIn } from '#contract/jobs/placeholders.ts';
import { escapeGlob, globMatcher } from '#runtime/files/glob.ts';

/** Guesses from a command's text which files it reads and writes. A guess only fills a field that the user sees, or causes a warning. */

const PROGRAM = /\.(sh|bash|py|r|jl|[cm]?js|pl|rb|lua|awk|sed|jq|sql|ps1|bat|cmd|exe|jar|so|dll)$/i;
const DATA =
  /\.([ct]sv|txt|json[l]?|ndjson|ya?ml|toml|ini|cfg|conf|xml|html|md|pdf|xlsx?|docx|parquet|npy|npz|pt|onnx|h5|db|sqlite|dat|zip|tar|gz|png|jpe?g|gif|webp|tiff?|svg|mp[34]|wav|mov|mkv|blend|fa|fasta|fastq|bam)$/i;
const PROJECT_FILE =
  /^((readme|licen[cs]e)(\.(md|txt|rst))?|makefile|requirements.*\.txt|environment\.ya?ml|pyproject\.toml|package(-lock)?\.json|thumbs\.db|desktop\.ini)$/i;
const SETTINGS = /\.(ya?ml|toml|ini|cfg|conf|xml)$/i;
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
    if (/^([-/~$]|\.\.\/)|[`:;()\\\n]|\$(?!\w)/.test(path) || before.startsWith('2>')) return [];
    const isGrepOption = before === '-o' && /(^|\s)([ef]?grep|rg|ps)\s[^;&|\n]*$/.test(tokens.slice(0, n).join(' '));
    return { path, isWritten: BEFORE_OUTPUT.test(before) && !isGrepOption, isStarted: text !== path && /^[;&|\n(]*$/.test(before) };
  });
}

const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

/** Whether a program that looked for this path in vain probably needed it. Programs also try settings, and words of their arguments. */
export function looksLikeData(path: string): boolean {
  return DATA.test(path) && !SETTINGS.test(path) && !PROJECT_FILE.test(nameOf(path));
}

/** For each word such as `labels/{stem}.txt` that names an added file for most other data files: all added files that fit the word. */
function sidecarsOf(script: string, paths: readonly string[]): Map<string, string[]> {
  const added = new Set(paths);
  const words = wordsOf(script).filter(({ path, isWritten }) => !isWritten && /\{(stem|name|file)\}/.test(path) && EXTENSION.test(path));
  const found = words.map(({ path: word }) => {
    const fits = globMatcher([fillPlaceholders(word.replace(/^\{file\}/, '**/*'), () => '*')]);
    const owners = paths.filter((path) => !fits(path) && DATA.test(path) && !PROJECT_FILE.test(nameOf(path)));
    const valuesOf = (file: string): Record<string, string> => ({ file, name: nameOf(file), stem: nameOf(file).replace(/\.[^.]*$/, '') });
    const complete = owners.filter((file) => added.has(fillPlaceholders(word, (name) => valuesOf(file)[name])));
    return [word, 2 * complete.length > owners.length ? paths.filter(fits) : []] as const;
  });
  return new Map(found.filter(([, files]) => files.length > 0).map(([word, files]) => [word, [...files]]));
}

/** The files that the command names and does not appear to create. */
export function namedInputs(script: string, known: ReadonlySet<string> = new Set()): string[] {
  const words = wordsOf(script);
  const written = new Set(words.flatMap(({ path, isWritten }) => (isWritten ? path : [])));
  const looksLikeFile = ({ path, isStarted }: Word): boolean =>
    !/[\s*?[{$]|^\./.test(path) && (isStarted || PROGRAM.test(path) || DATA.test(path));
  const named = words.filter((word) => !written.has(word.path) && (known.has(word.path) || looksLikeFile(word)));
  return [...new Set(named.map(({ path }) => path))];
}

/** The shards that the command's placeholders call for. One that no other source has stands for a column of an added table. */
export function suggestedSource(script: string, paths: readonly string[]): 'each' | 'csv' | 'jsonl' | 'single' {
  // The braces in single quotes may be those of awk or jq.
  const names = placeholdersIn(
    script.replaceAll(/'[^']*'/g, (quoted) => (/^'\{\w+\}'$/.test(quoted) && quoted !== "'{print}'" ? quoted : '')),
  );
  if (placeholdersIn(script).some((name) => name === 'file' || name === 'stem')) return 'each';
  if (names.every((name) => ['shard', 'shards', 'index', 'date'].includes(name))) return 'single';
  if (paths.some((path) => /\.[ct]sv$/i.test(path))) return 'csv';
  return paths.some((path) => /\.(jsonl|ndjson)$/i.test(path)) ? 'jsonl' : 'single';
}

/** Patterns that match every visible data file, and no other. Programs, and the files that the command names, stay shared. */
export function suggestedPatterns(script: string, paths: readonly string[]): string[] {
  const named = new Set([...namedInputs(script, new Set(paths)), ...[...sidecarsOf(script, paths).values()].flat()]);
  // Videos have the extension of TypeScript too.
  const hasTypeScript = [...named].some((path) => path.endsWith('.ts')) || paths.some((path) => nameOf(path) === 'package.json');
  const isProgram = (path: string): boolean => PROGRAM.test(path) || (hasTypeScript && path.endsWith('.ts'));
  const topOf = (path: string): string => path.slice(0, path.indexOf('/') + 1);
  const candidates = paths.filter((path) => !/(^|\/)(\.|__pycache__\/)/.test(path) && !named.has(path));
  const data = candidates.filter((path) => !isProgram(path) && !PROJECT_FILE.test(nameOf(path)));
  // Without data, the programs are what the command works on.
  const chosen = new Set(data.length > 0 ? data : candidates);
  const others = Map.groupBy(
    paths.filter((path) => !chosen.has(path)),
    topOf,
  );
  const verdicts = new Map<string, boolean>();
  function isExact(pattern: string, top: string): boolean {
    const verdict = verdicts.get(pattern) ?? !others.get(top)?.some(globMatcher([pattern]));
    verdicts.set(pattern, verdict);
    return verdict;
  }
  const nested = new Set([...chosen].flatMap((path) => /^[^/]+\/(?=.*\/)/.exec(path) ?? []));
  const patterns = Array.from(chosen, (path) => {
    const name = nameOf(path);
    const folder = escapeGlob(path.slice(0, -name.length));
    const top = topOf(path);
    const ending = `*${/\.\w+$/.exec(name)?.[0] ?? ''}`;
    const widestFirst = [
      ...(nested.has(top) ? [`${escapeGlob(top)}**/${ending}`] : []),
      folder + ending,
      folder + escapeGlob(/^[^\d.]*/.exec(name)?.[0] || name.charAt(0)) + ending,
    ];
    return widestFirst.find((pattern) => isExact(pattern, top)) ?? escapeGlob(path);
  });
  return [...new Set(patterns)].sort();
}
