/** A row of scripts/tools.ts. */
export interface Tool {
  readonly name: string;
  /** A shell command that succeeds if the tool works. It runs in the repository's root, and `$NODE` is the Node of the tests. */
  readonly check: string;
  /** The test files that are left out without it. */
  readonly files?: readonly FilePattern[];
  /** The other test files that use it. Their tests skip themselves or fail without it. */
  readonly usedBy?: readonly FilePattern[];
  /** The tools that it needs, which come before it in the table. */
  readonly needs?: readonly string[];
  /** The variable through which tests find it, and its value as a path in the tool's folder. */
  readonly variable?: readonly [name: string, path: string];
  /** Where it is installed. Default: `.programs/NAME`. */
  readonly folder?: string;
  readonly recipe?: Recipe;
}

/** A glob below `tests/` without `.test.ts`, or an expression that matches the source of a test file or of a helper that it imports. */
export type FilePattern = string | RegExp;

/** The steps run in this order. Spaces separate packages. Debian's packages have the versions of Debian 12, with its security updates. */
export interface Recipe {
  /** Debian packages to install on the machine. */
  readonly apt?: string;
  /** Packages of conda-forge, as `NAME=VERSION`. */
  readonly conda?: string;
  /** Debian packages to unpack into the folder, because installing them would start a service. */
  readonly unpack?: string;
  /** Packages of npm, as `NAME@VERSION`. */
  readonly npm?: string;
  /** A shell script that runs in the folder. `$ROOT` is the repository's root, and `$SUDO` runs a command as root. */
  readonly script?: string;
}
