import ignore, { type Ignore } from 'ignore';

import { existsSync, path, readText, statIfExists, statSync } from '#runtime/files/file-platform.ts';

import { excludeFilesOf } from './workdir/user-setup.ts';

interface Layer {
  /** The folder that the rules are relative to, with a separator at its end. */
  readonly base: string;
  readonly rules: Ignore;
}

/** The top folder of the innermost repository that has this folder. */
export function repositoryOf(folder: string): string | null {
  if (existsSync(path.join(folder, '.git'))) return folder;
  return path.dirname(folder) === folder ? null : repositoryOf(path.dirname(folder));
}

/**
 * The ignore rules that apply in one folder: those of its own `.gitignore`, of the folders above it and of its repository. They are matched
 * here, because a browser and a folder outside a repository have no git to ask.
 */
export class GitIgnore {
  /** Innermost first. */
  readonly #layers: readonly Layer[];

  private constructor(layers: readonly Layer[]) {
    this.#layers = layers;
  }

  /** The rules that `root` inherits from its repository. None if they ignore `root` itself: the user asked for its files. */
  static above(root: string): GitIgnore {
    const none = new GitIgnore([]);
    const top = repositoryOf(root) ?? root;
    const folders: string[] = [];
    for (let folder = root; folder !== top; folder = path.dirname(folder)) folders.unshift(folder);
    let rules = none;
    for (const folder of folders) {
      rules = rules.within(path.dirname(folder));
      if (rules.ignores(folder, true)) return none;
    }
    return rules;
  }

  /** These rules and those of the folder's own `.gitignore`. The top folder of a repository inherits no rules. */
  within(folder: string): GitIgnore {
    const git = statIfExists(path.join(folder, '.git'));
    const files = [...(git === undefined ? [] : excludeFilesOf(folder, git.isFile())), path.join(folder, '.gitignore')];
    return files.reduce((rules, file) => rules.#with(folder, file), git === undefined ? this : new GitIgnore([]));
  }

  /** Ask for a folder before its contents. */
  ignores(location: string, isFolder: boolean): boolean {
    // `path.relative` would take longer than the rules.
    const nameIn = ({ base }: Layer): string => `${location.slice(base.length).replaceAll(path.sep, '/')}${isFolder ? '/' : ''}`;
    for (const [n, layer] of this.#layers.entries()) {
      const { ignored, unignored } = layer.rules.test(nameIn(layer));
      if (unignored && isFolder) {
        // Outer rules that ignore this folder would otherwise ignore everything in it.
        for (const outer of this.#layers.slice(n + 1)) outer.rules.add(`!/${nameIn(outer).replaceAll(/[\\*?[]/g, '\\$&')}`);
      }
      if (ignored || unignored) return ignored;
    }
    return false;
  }

  #with(folder: string, file: string): GitIgnore {
    if (!existsSync(file) || !statSync(file).isFile()) return this;
    const text = readText(file);
    // Git creates its `exclude` with nothing but comments.
    if (!/^[^#\r\n]/m.test(text)) return this;
    const rules = ignore({ ignorecase: false, allowRelativePaths: true }).add(text);
    return new GitIgnore([{ base: path.join(folder, path.sep), rules }, ...this.#layers]);
  }
}
