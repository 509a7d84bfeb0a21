import { PipRequirement } from '#contract/environments/packages.ts';
import { GridError } from '#runtime/errors.ts';

import { besides, type PackageFiles, parsed, quoted } from './package-files.ts';

/** Reads pip's requirements format (https://pip.pypa.io/en/stable/reference/requirements-file-format/). */

export interface Requirements {
  readonly pip: string[];
  readonly pipConstraints: string[];
}

/** A folder with a project of the user's own, as in `-e .[test]`. */
export interface LocalRequirement {
  /** Relative to the job's folder, or absolute. */
  readonly folder: string;
  readonly extras: readonly string[];
  readonly where: string;
}

/** Null if the line does not name a folder. pip takes a bare name for one only after `-e`. */
export function localRequirement(line: string, where: string): LocalRequirement | null {
  const [, editable, value = ''] = /^(-e[ =]*|--editable[ =]+)?(.*)$/s.exec(line.trim()) ?? [];
  const given = value.replace(/^(["'])(.*)\1$/, '$2').replace(/^file:(\/\/)?/, '');
  const [, folder = '', extras = ''] = /^(.*?)(?:\[([\w\s,.-]*)\])?$/s.exec(given) ?? [];
  if (/:\/\/|\.(whl|tar\.gz|zip|txt|in|py)$/.test(folder) || !(editable === undefined ? /^[./]/ : /./).test(folder)) return null;
  return { folder, extras: extras.match(/[\w.-]+/g) ?? [], where };
}

const MAX_DEPTH = 16;
const OPTION = /^(--[\w-]+|-\w)[ =]*(.*)$/;
/** These options change how pip works, but not which packages are wanted. */
const IGNORED = ['--pre', '--prefer-binary', '--only-binary', '--no-binary', '--trusted-host', '--use-feature'];
const SOURCES = ['-i', '--index-url', '--extra-index-url', '-f', '--find-links', '--no-index'];
const PYPI = /^https:\/\/pypi\.(python\.)?org\/simple\/?$/;

/** Text that was copied from a web page or a document has no-break spaces. */
export function pipRequirement(text: string, where: string): string {
  const line = text.replaceAll(/\s+/g, ' ').trim();
  if (/^(\.|\/|~|\w:\\)/.test(line) || /^[^@]*\.(whl|tar\.gz|zip)$/.test(line) || /^[\w+]+:\/\//.test(line)) {
    const fix = 'name a package of the index, or write NAME @ https://…; for your own code, name the folder of its project';
    throw new GridError('BAD_SPEC', `${where}: ${quoted(line)} is a path or an address, not a package`, { fix });
  }
  return parsed(PipRequirement, line, `${where}: ${quoted(line)}`);
}

/** Joins continued lines and drops comments. Each line keeps the number of its first. */
function logicalLines(lines: readonly string[]): [number: number, text: string][] {
  const logical: [number, string][] = [];
  let isContinued = false;
  for (const [n, line] of lines.entries()) {
    const text = line.replace(/(^|\s)#.*/, '').trimEnd();
    const [number, start] = (isContinued ? logical.pop() : undefined) ?? [n + 1, ''];
    isContinued = text.endsWith('\\');
    logical.push([number, start + (isContinued ? text.slice(0, -1) : text)]);
  }
  return logical.flatMap(([number, text]) => (text.trim() === '' ? [] : [[number, text.trim()]]));
}

interface Origin {
  /** The file that `-r` and `-c` are relative to. */
  readonly file: string;
  readonly kind: keyof Requirements;
  readonly depth: number;
  /** conda runs pip in the folder of an environment.yml, so the projects of its section are relative to that. */
  readonly isSection?: boolean;
}

export class RequirementsReader {
  readonly found: Requirements = { pip: [], pipConstraints: [] };
  readonly projects: LocalRequirement[] = [];
  readonly #files: PackageFiles;

  constructor(files: PackageFiles) {
    this.#files = files;
  }

  async readFile(file: string, kind: Origin['kind'] = 'pip', depth = 0): Promise<void> {
    if (depth > MAX_DEPTH)
      throw new GridError('BAD_SPEC', `${file} includes itself`, { fix: 'remove the -r or -c line that leads back to it' });
    const lines = logicalLines(await this.#files.lines(file));
    // A failed `pip freeze > FILE` leaves an empty file. Empty constraints are common.
    if (lines.length === 0 && kind === 'pip') this.#files.warn(`${file} lists no packages`);
    for (const [number, text] of lines) {
      await this.#read(text, `line ${number} of ${file}`, { file, kind, depth });
    }
  }

  /** The `pip` section of an environment.yml. */
  async readSection(lines: readonly string[], file: string): Promise<void> {
    for (const [, text] of logicalLines(lines))
      await this.#read(text, `the pip section of ${file}`, { file, kind: 'pip', depth: 0, isSection: true });
  }

  async #read(text: string, where: string, { file, kind, depth, isSection }: Origin): Promise<void> {
    const local = kind === 'pip' ? localRequirement(text, where) : null;
    if (local !== null) return void this.projects.push(isSection === true ? { ...local, folder: besides(file, local.folder) } : local);
    const [, option, value = ''] = OPTION.exec(text) ?? [];
    if (option === undefined) return void this.found[kind].push(pipRequirement(text, where));
    const named = besides(file, value.replace(/^(["'])(.*)\1$/, '$2').replace(/^file:/, ''));
    if (option === '-r' || option === '--requirement') return this.readFile(named, kind, depth + 1);
    if (option === '-c' || option === '--constraint') return this.readFile(named, 'pipConstraints', depth + 1);
    if (option === '--require-hashes' || (SOURCES.includes(option) && PYPI.test(value))) return;
    if (IGNORED.includes(option)) return this.#files.warn(`${where}: ${option} is ignored`);
    const fix = SOURCES.includes(option)
      ? 'remove the line: packages come from the indexes that the builder’s uv is configured with'
      : 'remove the line. Write NAME @ git+https://… for a repository, and -e FOLDER for a project in the working directory';
    throw new GridError('BAD_SPEC', `${where}: the option ${option} is not supported`, { fix });
  }
}
