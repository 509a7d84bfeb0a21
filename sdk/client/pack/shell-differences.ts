import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

import { sharedPattern } from '../file-rules/patterns.ts';
import { listed } from './amounts.ts';
import type { Packing } from './packing.ts';

/** Warns of settings of the user's shell that a command appears to depend on, and that a shard does not inherit. Each rule is a guess. */

/** In shell text, Python, R, Ruby, Perl, awk, Lua and JavaScript. */
const VARIABLE = /(?:\$\{?|\b(?:environ(?:\.get)?|getenv|ENV(?:IRON)?)[[({]["']?|\bprocess\.env\.)([A-Z][A-Z\d_]+)\b/g;
const PROVIDED = sharedPattern('providedVariable');
const OF_SESSION = sharedPattern('sessionVariable');
/** Programs that read variables which the command does not name. */
const READERS: readonly (readonly [RegExp, RegExp])[] = [
  [/^(c?make|configure)$/, /^(CC|CXX|(C|CXX|CPP|LD)FLAGS)$/],
  [/^(python[\d.]*|pytest)$/, /^PYTHON(PATH|HASHSEED)$/],
];
const LOCAL_TIME = /\b(localtime|(datetime|date)\.(now|today)\(\)|fromtimestamp|Sys\.(time|Date)|Time\.now)/;
const HOME = /\$\{?(HOME|USER)\b|(^|\s)~\/|expanduser|Path\.home/;
/** Matches a command that creates an archive without naming an owner, or selects or prints files by their owner. */
const OWNER_READER =
  /(?<![\w.-])(?:tar(?![^;&|\n]*--owner)(?= +[a-z]*c[a-z]* |[^;&|\n]* (?:-[a-zA-Z]*c|--create))|cpio(?![^;&|\n]*(?: -R|--owner))(?=[^;&|\n]* -o)|find(?=[^;&|\n]* -(?:user|group|[ug]id) )|stat(?=[^;&|\n]*%[UuGg]))/;

interface Command {
  /** The command and the scripts that it starts. */
  readonly source: string;
  /** The names of the programs that it starts. */
  readonly programs: readonly string[];
}

function hasOffset(): boolean {
  return [0, 6].some((month) => new Date(new Date().getFullYear(), month).getTimezoneOffset() !== 0);
}

/** What the job's record is searched for later (missed/unsent-settings.ts). It has no values, because it is stored on the disk. */
export function unsentSettings(
  { options: { variables: local, isScheduled }, namedVariables }: Packing,
  { env = {}, secrets = [], run }: JobSpec,
): { variables: string[]; timeZone?: string } | undefined {
  if (local === undefined) return undefined;
  const assigned =
    [run]
      .flat()
      .join(' ')
      .match(/\b\w{1,100}(?==)/g) ?? [];
  const known = new Set([...Object.keys(env), ...secrets, ...assigned, ...namedVariables]);
  const names = Object.keys(local).filter((name) => Boolean(local[name]) && /^[A-Z]\w*$/.test(name));
  const variables = names.filter((name) => !known.has(name) && !PROVIDED.test(name) && !OF_SESSION.test(name));
  return isScheduled === true || known.has('TZ') || !hasOffset() ? { variables } : { variables, timeZone: local['TZ'] ?? '' };
}

export function shellDifferences({ options, hardLinks, namedVariables }: Packing, job: FileWork, { source, programs }: Command): string[] {
  const { variables: local, fromFlags } = options;
  if (local === undefined) return [];
  const text = source.replaceAll(/^\s*#.*/gm, '');
  const started = (names: RegExp): string | undefined => programs.find((name) => names.test(name));
  const isSet = (name: string): boolean =>
    Object.hasOwn(job.env ?? {}, name) || job.secrets?.includes(name) === true || new RegExp(String.raw`\b${name}=`).test(text);
  const setting = (name: string, value: string): string =>
    fromFlags === true ? `--env ${name}=${value}` : `\`env: { ${name}: ${value} }\``;
  const implied = READERS.flatMap(([reader, names]) => (started(reader) ? Object.keys(local).filter((name) => names.test(name)) : []));
  const named = [...new Set([...Array.from(text.matchAll(VARIABLE), ([, name = '']) => name), ...implied])];
  const missing = named.filter((name) => Boolean(local[name]) && !PROVIDED.test(name) && !isSet(name));
  const locale = local['LC_ALL'] || local['LC_COLLATE'] || local['LANG'] || 'C';
  const sorter = /^(C|POSIX)\b/.test(locale) || ['LC_ALL', 'LC_COLLATE', 'LANG'].some(isSet) ? undefined : started(/^(sort|join|comm)$/);
  const readsClock = (programs.includes('date') && !/\bdate\s+(-u|--utc|\+%s)/.test(text)) || LOCAL_TIME.test(text);
  const lacksZone = readsClock && options.isScheduled !== true && !isSet('TZ') && hasOffset();
  for (const name of lacksZone ? [...missing, 'TZ'] : missing) namedVariables.add(name);
  const ownerReader = OWNER_READER.exec(`${[job.run].flat().join(' ')}\n${text}`)?.[0];
  return [
    missing.length > 0 &&
      `the command reads ${listed(missing)}, which your shell has and a shard does not. Give ${setting(missing[0] ?? '', 'VALUE')}, or a secret`,
    sorter !== undefined &&
      `a shard has the locale C.UTF-8, so ${sorter} orders text differently from your ${locale}. Give ${setting('LC_ALL', locale)} if the machines have that locale, or ${setting('LC_ALL', 'C.UTF-8')} to accept this`,
    lacksZone &&
      `a shard’s time zone is UTC. For yours, give ${setting('TZ', local['TZ'] || new Intl.DateTimeFormat().resolvedOptions().timeZone)}`,
    job.continue !== true &&
      (started(/^(whoami|id|hostname)$/) !== undefined || (HOME.test(text) && !isSet('HOME') && !isSet('USER'))) &&
      'in the full sandbox a shard runs as the user job on the host job. Its home folder has none of your files, and is not returned',
    ownerReader !== undefined &&
      programs.includes(ownerReader) &&
      `files belong to the shard’s user, so ${ownerReader} does not see their owner${ownerReader === 'tar' ? '. Choose one with tar’s --owner and --group' : ''}`,
    hardLinks !== undefined &&
      `hard links, such as ${hardLinks}, are separate files in a shard, so a change of one does not reach the other. Symbolic links are kept`,
  ].filter((warning) => warning !== false);
}
