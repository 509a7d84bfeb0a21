import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { openSync } from '#runtime/files/file-platform.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { isPackageFile } from '#runtime/secrets/looks-secret.ts';
import { sharedPattern } from '#runtime/secrets/patterns.ts';

import type { JobOrigin } from '../pack/job-origin.ts';
import { scriptsNamedBy } from '../pack/sources/package-scripts.ts';
import type { LocalDisk, LocalFile } from './local-disk.ts';

/** No sandbox sees a program read a variable, or Python pass over a module. So the command and the sources that a shard used are searched. */

const PART_BYTES = 8_000_000;
const CONTEXT_BYTES = 256;
const USES_ENVIRONMENT = sharedPattern('usesEnvironment');
const VARIABLE_READ = new RegExp(sharedPattern('variableRead'), 'g');
/** The files in which `$NAME` is a variable of the environment, by their path or their first line. */
const EXPANDS_VARIABLES = /(\.((ba|z)?sh|slurm|sbatch|pbs|mk|ya?ml)|[Mm]akefile|\.env(\.\w+)?)$|^#!.*sh\b/;
/** In other languages, `$NAME` stands in the text for a shell or for `expandvars`. */
const HAS_DOLLAR_NAMES = /\.(php|p[lm]|jl|[Rr]|Rmd|[cm]?[jt]sx?|rb|awk|jq)$/;
/** The runtime reads these without any mention in the program. */
const READ_BY_JAVA = /^(JAVA_TOOL|_JAVA|JDK_JAVA)_OPTIONS$/;
const SETTINGS = /\.(toml|ini|cfg|conf|properties|ya?ml|xml|json)$/;
/** Many tools open these, which name the variables of other tools. Only `${NAME}` counts in them. */
const OF_TOOLS = /(^|\/)(pyproject\.toml|tox\.ini|setup\.cfg)$/;
/** Build tools copy these, whose examples name variables. */
const DOCUMENTATION = /(^|\/)(README|CHANGELOG|CONTRIBUTING)[^/]*$|\.(example|sample)$/i;
/** A large table or log is data, whatever its rows quote. */
const DATA = { name: /\.([ct]sv|jsonl|ndjson|log|fast[aq]|f[aq]|[sv]cf|sam)$/i, minBytes: MIB };
const MAX_TEXT_BYTES = 16 * MIB;
/** With such a command or source, any input may be a program or a template. */
const INTERPRETS = [
  /(^|[;&|] *|(?<![\w.-])((ba|da|z)?sh|python[\d.]*|-jar|-cp) +(-\w+ +|< *)*)["']?(\.\/)?\{(file|line)\}/m,
  /\b(envsubst|expandvars|erb)\b|\b(load_dotenv|Template)\([^)]|(^|[;&|'"\s])(eval +|(source|\.) +(?!.{0,80}\.(ba)?sh\b))["']?[\w./-]*[${]/m,
  /(?<![.\w])(eval|exec)\(/,
  /(^|\| *)(\/[\w/]+\/)?((ba|da|z)?sh|python[\d.]*|node|perl|ruby|Rscript)( +(-\w*o +\w+|-\w+))*( +-s?( .*)?)? *($|[|;])/m,
];
/** Otherwise a shard's own file of these types is data. */
const OWN_DATA = /\.(txt|md|rst|html?|tex|srt|vtt|eml|[ct]sv|jsonl?|ndjson|xml|log|patch|diff)$/i;
const PROSE = /\.(md|rst)$/i;
const NAMES_SETTINGS = /(conf|setting|param).*\.(json|xml)$/i;
/** These programs take no file for code. */
const PLAIN_TOOL =
  /^(cat|wc|gzip|bzip2|xz|zstd|grep|sed|sort|uniq|head|tail|cut|tr|cp|mv|mkdir|echo|diff|iconv|ruff|black|gofmt|clang-format|shellcheck|md5sum|sha\d+sum|jq(?!.* -\w*-?f))(?=\s|$)/;
/** In data of these types, only a value such as `"${NAME}"` is a variable. */
const RECORDS = /\.(json|xml)$/;
const ARCHIVE = /\.([jw]ar|zip|pyz|egg)$/;
const MAX_EXCERPTS = 1000;
const COMPILED = /^(\x7fELF|\xca\xfe\xba\xbe)/;
/** A script that a shell reads, whatever its name. */
const SHELL_SCRIPT = /(?<=\b(?:(?:ba|da|z)?sh|source) +(?:-\w+ +)*)[\w.][\w./-]*/g;
const IMPORT =
  /(?:^|[;:"'])[ \t]*(?:from +(\w+)[\w.]* +import|import +([\w., ]+))|(?:import_module|find_spec|__import__)\(["'](\w+)| -m +(\w+)/gm;

export interface Needs {
  /** Of the job's withheld variables. */
  readonly variables: readonly string[];
  /** The top-level Python modules that are imported. */
  readonly modules: readonly string[];
}

interface FileNeeds extends Needs {
  readonly interprets: boolean;
}

const isOwn = (name: string): boolean =>
  pathProblem(name.replace(/^(\.\.\/)+/, '')) === null && !/[\\:]/.test(name) && !isPackageFile(name);

export class UsedSources {
  readonly #origin: JobOrigin;
  readonly #disk: LocalDisk;
  readonly #scripts: readonly string[];
  readonly #dataFiles: ReadonlySet<string>;
  readonly #readsOnlyData: boolean;
  readonly #known = new Map<string, FileNeeds>();
  readonly #knownTexts = new Map<string, string[]>();

  constructor(origin: JobOrigin, disk: LocalDisk) {
    this.#origin = origin;
    this.#disk = disk;
    this.#scripts = origin.command?.match(SHELL_SCRIPT) ?? [];
    this.#dataFiles = new Set(origin.shardFiles.filter((name) => OWN_DATA.test(name) && !NAMES_SETTINGS.test(name)));
    const steps = (origin.command ?? '').replace(/^(ba)?sh -c /, '').split(/[|;&\n]+/);
    this.#readsOnlyData = steps.every((step) => !/[$<]\(|`/.test(step) && PLAIN_TOOL.test(step.trim().replace(/^["']/, '')));
  }

  /** What the command and these files name. Their paths start at the project. */
  needsOf(sources: readonly string[], texts: readonly string[]): Needs {
    const own = this.#readsOnlyData ? [] : sources.filter(isOwn);
    const all = ['', ...this.#scripts, ...own].map((name) => this.#needsOfFile(name));
    const interprets = all.some((each) => each.interprets);
    const searched = this.#origin.withheldVariables?.length && !this.#readsOnlyData ? texts.filter(isOwn) : [];
    const inTexts = searched.flatMap((name) => this.#variablesIn(name, interprets));
    const { inputVariables = [], withheldVariables } = this.#origin;
    const inInput = this.#needsOfFile('').interprets ? inputVariables.filter((name) => withheldVariables?.includes(name)) : [];
    const ownModules = new Set(own.flatMap((name) => name.replace(/\.py$/, '').split('/')));
    const startsJava = /\b(java|mvnw?|gradlew?)\b/.test(this.#origin.command ?? '') || own.some((name) => /\.(java|class)$/.test(name));
    const ofRuntime = (startsJava && this.#origin.withheldVariables?.filter((name) => READ_BY_JAVA.test(name))) || [];
    return {
      variables: [...new Set([...all.flatMap(({ variables }) => variables), ...inTexts, ...inInput, ...ofRuntime])],
      modules: [...new Set(all.flatMap(({ modules }) => modules))].filter((name) => !ownModules.has(name)),
    };
  }

  /** Searches the archives among these texts of a record, so that `needsOf` knows them. */
  async readArchives(texts: readonly string[]): Promise<void> {
    const archives = this.#origin.withheldVariables?.length ? texts.filter((name) => ARCHIVE.test(name) && isOwn(name)) : [];
    for (const subject of archives.filter((name) => !this.#knownTexts.has(name))) {
      const found = await Promise.all(
        this.#filesOf(subject, this.#needsOfFile('').interprets).map(({ real }) => this.#variablesInArchive(real).catch(() => [])),
      );
      this.#knownTexts.set(subject, found.flat());
    }
  }

  async #variablesInArchive(file: string): Promise<string[]> {
    const { archiveTexts } = await import('./archive-texts.ts');
    const variables = new Set<string>();
    for await (const [name, text] of archiveTexts(file))
      for (const variable of variablesReadBy(name, text, this.#unsetIn(text), EXPANDS_VARIABLES.test(name))) variables.add(variable);
    return [...variables];
  }

  /** The file of a record, or the files that its pattern stands for. */
  #filesOf(subject: string, interprets: boolean): LocalFile[] {
    const { dir, name, ext } = path.parse(path.resolve(this.#origin.root, subject));
    const names = name === '*' ? this.#disk.namesIn(dir).filter((each) => path.extname(each) === ext) : [name + ext];
    const isSkipped = (each: string): boolean =>
      DOCUMENTATION.test(each) ||
      (!interprets && !RECORDS.test(each) && (PROSE.test(each) || this.#dataFiles.has(path.posix.join(subject, '..', each))));
    const files = names.flatMap((each) => (isSkipped(each) ? [] : (this.#disk.find(path.join(dir, each)) ?? [])));
    return files.filter(({ stats }) => ARCHIVE.test(ext) || stats.size <= (DATA.name.test(ext) ? DATA.minBytes : MAX_TEXT_BYTES));
  }

  /** The withheld variables to which a text file refers. */
  #variablesIn(subject: string, interprets: boolean): string[] {
    const key = interprets && !ARCHIVE.test(subject) ? `${subject}\0` : subject;
    const known = this.#knownTexts.get(key);
    if (known !== undefined || ARCHIVE.test(subject)) return known ?? [];
    const variables = this.#filesOf(subject, interprets).flatMap((file) => {
      const text = ifPossible(() => excerptOf(file, this.#origin.withheldVariables ?? [])) ?? '';
      const isData = !interprets && this.#dataFiles.has(path.posix.join(subject, '..', path.basename(file.real)));
      return this.#unsetIn(text).filter((variable) => (isData ? isWholeValue : refersTo)(variable, text));
    });
    this.#knownTexts.set(key, [...new Set(variables)]);
    return variables;
  }

  /** The withheld variables that occur in a text. A command may set one for the script that it starts. */
  #unsetIn(text: string): string[] {
    const { command = '', withheldVariables = [] } = this.#origin;
    const mentioned = withheldVariables.filter((variable) => /^\w+$/.test(variable) && text.includes(variable));
    return mentioned.filter((variable) => !new RegExp(String.raw`\b${variable}=(?!["']?\$\{?${variable}\b)`).test(command));
  }

  /** The empty name stands for the command. */
  #needsOfFile(name: string): FileNeeds {
    const known = this.#known.get(name);
    if (known !== undefined) return known;
    const { command = '' } = this.#origin;
    const isPackage = path.posix.basename(name) === 'package.json';
    const text = name === '' ? command : isPackage ? scriptsNamedBy(command, () => this.#textOf(name)) : this.#textOf(name);
    const unset = this.#unsetIn(text.includes('BaseSettings') ? text.toUpperCase() : text);
    const firstLine = text.slice(0, 200).split('\n', 1).join('');
    const expands = this.#scripts.includes(name) || [name, firstLine].some((each) => EXPANDS_VARIABLES.test(each));
    const variables = name === '' || isPackage ? unset.filter((each) => hasWord(text, each)) : variablesReadBy(name, text, unset, expands);
    const isPython = name === '' || name.endsWith('.py') || /^#!.*python/.test(firstLine);
    const needs = {
      variables,
      modules: isPython ? modulesImportedBy(text) : [],
      interprets: INTERPRETS.some((each) => each.test(withoutComments(text))),
    };
    this.#known.set(name, needs);
    return needs;
  }

  #textOf(name: string): string {
    const file = this.#disk.find(path.resolve(this.#origin.root, name));
    return (file && ifPossible(() => excerptOf(file, this.#origin.withheldVariables ?? []))) ?? '';
  }
}

/** The start of a file. Of the rest, such as a large program has, it keeps the surroundings of the words. */
function excerptOf({ real, stats }: LocalFile, words: readonly string[]): string {
  const buffer = Buffer.allocUnsafe(Math.min(stats.size, PART_BYTES));
  const file = openSync(real);
  try {
    const texts = [buffer.toString('latin1', 0, file.read(buffer, buffer.length, 0))];
    for (let start = PART_BYTES; start < stats.size && words.length > 0; start += PART_BYTES - CONTEXT_BYTES) {
      const part = buffer.subarray(0, file.read(buffer, buffer.length, start - CONTEXT_BYTES));
      for (const word of words)
        for (let at = part.indexOf(word), count = 0; at >= 0 && count < MAX_EXCERPTS; at = part.indexOf(word, at + 1), count++)
          texts.push(part.toString('latin1', Math.max(0, at - CONTEXT_BYTES), at + CONTEXT_BYTES));
    }
    return texts.join('\n');
  } finally {
    file.close();
  }
}

const withoutComments = (text: string): string => text.replaceAll(/^[ \t]*(#|\/\/).*/gm, '');

function modulesImportedBy(text: string): string[] {
  const lists = Array.from(withoutComments(text).matchAll(IMPORT), (match) => match.slice(1).join(''));
  return lists.flatMap((list) => list.split(',')).flatMap((each) => /\w+/.exec(each)?.[0] ?? []);
}

const hasWord = (text: string, word: string): boolean => new RegExp(String.raw`\b${word}\b`).test(text);

function variablesReadBy(name: string, text: string, mentioned: readonly string[], expands: boolean): string[] {
  if (mentioned.length === 0) return [];
  const has = (pattern: string, flags?: string): boolean => new RegExp(pattern, flags).test(code);
  const code = COMPILED.test(text) ? text : withoutComments(text);
  // Go and Rust join their strings. An installed tool knows many variables, so only a C string counts there.
  if (COMPILED.test(text))
    return mentioned.filter((variable) =>
      name.startsWith('../') ? has('getenv\0') && has(`\0${variable}\0`) : has(`(?<!_)${variable}(?!_)`),
    );
  if (OF_TOOLS.test(name)) return mentioned.filter((variable) => has(String.raw`(\$\{\??|env:)${variable}\b`));
  if (SETTINGS.test(name)) return mentioned.filter((variable) => refersTo(variable, code) || (expands && isExpanded(variable, code)));
  const read = new Set(USES_ENVIRONMENT.test(code) ? code.match(VARIABLE_READ) : []);
  // A library may get the name as an argument, or take it from a field of pydantic's settings.
  const isNamed = (variable: string): boolean =>
    has(String.raw`(?<![\w\])]\[)["']${variable}["',]`) || (has('BaseSettings') && has(String.raw`^ +${variable} *:`, 'im'));
  return mentioned.filter(
    (variable) => read.has(variable) || isNamed(variable) || ((expands || !HAS_DOLLAR_NAMES.test(name)) && isExpanded(variable, code)),
  );
}

/** A script that assigns the variable before any use of its old value does not depend on the environment. */
function isExpanded(variable: string, script: string): boolean {
  const use = String.raw`(\$[{(]?#?|(printenv|ifn?def|origin|-v) +)${variable}\b`;
  const usedAt = script.search(new RegExp(use));
  const untilUse = script.slice(0, `${script}\n`.indexOf('\n', usedAt));
  return usedAt >= 0 && !new RegExp(String.raw`^(export )?${variable} *:?=(?!.*${use})`, 'm').test(untilUse);
}

const isWholeValue = (variable: string, text: string): boolean =>
  new RegExp(String.raw`(?<!\\)[">]\$\{?${variable}(:[^}]*)?\}?["<]`).test(text);

/** Settings and templates have no common syntax. A variable counts where it is expanded or is a whole value, but not as a word of a sentence. */
function refersTo(variable: string, text: string): boolean {
  const expanded = String.raw`(\$[{(]{0,2}\??|[%@{]|\{[{%][^{}\n]{0,80}\b|\b(env|ENV|Env|environ)\W{1,3})${variable}\b`;
  const quoted = String.raw`["'>]${variable}["'<](?! *:)`;
  const bare = String.raw`(^|[:=[,-]) *${variable} *(\r?$|[\]}#])`;
  return new RegExp(`${expanded}|${quoted}|${bare}`, 'm').test(text.replaceAll(/^[ \t]*(#|\/\/) .*/gm, ''));
}
