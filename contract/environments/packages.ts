import { z } from 'zod';

/** How packages and images are named. None of these can start with a dash, so a package manager never takes one for an option. */

export const MAX_PACKAGES = 2000;
/** The maximum length of the JSON text of a lock, or of an npm lockfile. */
export const MAX_LOCK_LENGTH = 2 * 1024 * 1024;

const CHANNEL = /\w[\w.-]*(?:\/label\/\w[\w.-]*)?/.source;

/** The builder's configuration decides at which address a channel is. */
export const CondaChannel = z
  .string()
  .max(200)
  .regex(new RegExp(`^${CHANNEL}$`), 'expected the name of a channel, such as bioconda');

export const CondaPackage = z
  .string()
  .max(500)
  .regex(
    new RegExp(`^(?:${CHANNEL}::)?\\w[\\w.+-]*(?:[ =<>!~[][\\w .,*+|=<>!~()'"[\\]-]*)?$`),
    'expected a conda package, such as numpy, python=3.12, "pandas>=2,<3" or bioconda::samtools',
  );

const NO_CREDENTIALS = 'the address contains credentials, which would be stored with the job and visible to your whole tenant: remove them';
const lacksCredentials = (text: unknown): boolean => typeof text !== 'string' || !/https?:\/\/[^/@\s]+@/i.test(text);

/** A line of a requirements file: PEP 508, optionally followed by `--hash` options. */
export const PipRequirement = z
  .string()
  .max(32_768)
  .regex(
    /^[A-Za-z0-9][\w.-]*(?: *[[(=<>!~;@][ -~]*)?$/,
    'expected a Python requirement, such as requests, numpy==2.1 or "uvicorn[standard]>=0.30"',
  )
  .refine((line) => !/ -(?!-hash[= ])/.test(line), 'of the options of a requirement, only --hash is supported')
  .refine(lacksCredentials, NO_CREDENTIALS)
  .refine((line) => !/^[^;@]*@ *(?!(git\+)?https?:\/\/)\S/.test(line), 'a local path cannot be installed: name a package of the index');

const NpmName = z
  .string()
  .max(214)
  .regex(/^(@[\w~][\w.~-]*\/)?[\w~][\w.~-]*$/, 'expected the name of an npm package, such as lodash or @scope/name');

const NpmRange = z
  .string()
  .max(500)
  .refine(lacksCredentials, NO_CREDENTIALS)
  .refine(
    (range) => !/^(file:|link:|workspace:|\.{1,2}(\/|$)|\/|~\/)/.test(range),
    'a local path cannot be installed: name a version of the registry',
  );

const Dependencies = z.record(NpmName, NpmRange).optional();

/** These limits keep a build's command within what the agent link carries (runtime/link/message-size.ts and audit.ts). */
export const MAX_NPM_DEPTH = 16;
export const MAX_NPM_MEMBERS = 50_000;
export const MAX_NPM_VALUES = 400_000;
const RESERVED_KEYS = ['__proto__', '__keys__'];

function npmJsonProblem(json: unknown): string | null {
  let level = [json];
  for (let depth = 0, values = 0; level.length > 0; depth++) {
    const next: unknown[] = [];
    for (const value of level) {
      if (typeof value !== 'object' || value === null) continue;
      const members = Object.values(value);
      const reserved = RESERVED_KEYS.find((key) => Object.hasOwn(value, key));
      if (reserved !== undefined) return `it has the reserved key ${reserved}: remove it`;
      if (depth >= MAX_NPM_DEPTH) return `it is nested deeper than ${MAX_NPM_DEPTH} levels: flatten it`;
      if (members.length > MAX_NPM_MEMBERS) return `a list or object in it has more than ${MAX_NPM_MEMBERS} entries: name fewer packages`;
      if ((values += members.length) > MAX_NPM_VALUES) return `it has more than ${MAX_NPM_VALUES} values: name fewer packages`;
      for (const member of members) next.push(member);
    }
    level = next;
  }
  return null;
}

export function checkNpmJson(json: unknown, context: z.RefinementCtx): void {
  const message = npmJsonProblem(json);
  if (message !== null) context.addIssue({ code: 'custom', message });
}

const Json = z.json();
/** zod cannot compile a recursive schema, and this one is part of the agent link. */
const JsonObject = z.record(
  z.string(),
  z.unknown().refine((value) => Json.safeParse(value).success, 'expected a JSON value'),
);

/** The fields of a package.json that decide what is installed. */
export const NpmManifest = z.strictObject({
  dependencies: Dependencies,
  devDependencies: Dependencies,
  optionalDependencies: Dependencies,
  peerDependencies: Dependencies,
  peerDependenciesMeta: JsonObject.optional(),
  overrides: JsonObject.optional(),
});
export type NpmManifest = z.infer<typeof NpmManifest>;

/** The `packages` of a package-lock.json of version 2 or 3. */
export const NpmPackages = z
  .record(
    z.string(),
    JsonObject.refine(({ resolved }) => lacksCredentials(resolved), NO_CREDENTIALS),
  )
  .refine((packages) => JSON.stringify(packages).length <= MAX_LOCK_LENGTH, 'the lockfile is larger than 2 MiB');
export type NpmPackages = z.infer<typeof NpmPackages>;

/** Drops the addresses of a registry's tarballs. npm then fetches them from the registry that it is configured with. */
export function withoutRegistry<T>(packages: Record<string, Record<string, T>>): Record<string, Record<string, T>> {
  return Object.fromEntries(
    Object.entries(packages).map(([location, entry]) => {
      const { resolved, ...rest } = entry;
      const isTarball = typeof resolved === 'string' && /^https?:/.test(resolved) && resolved.includes('/-/') && resolved.endsWith('.tgz');
      return [location, isTarball ? rest : entry];
    }),
  );
}

const REGISTRY = /[A-Za-z0-9][A-Za-z0-9.-]*(?::\d{1,5})?/.source;
const COMPONENT = /[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*/.source;

export const ImageReference = z
  .string()
  .max(500)
  .regex(
    new RegExp(`^(?:${REGISTRY}/)?${COMPONENT}(?:/${COMPONENT})*(?::\\w[\\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?$`),
    'expected an image, such as python:3.12-slim or registry.example.com/team/tool:1.2',
  );

export interface ImageName {
  /** The registry's host with its port, if it has one. */
  readonly registry: string;
  readonly repository: string;
  /** `:TAG` or `@DIGEST`. */
  readonly version: string;
}

/** Splits a valid reference by Docker's rules. */
export function parseImage(reference: string): ImageName {
  const [tagged = '', digest] = reference.split('@');
  const [, name = '', tag = ':latest'] = /^(.*?)(:[^:/]+)?$/.exec(tagged) ?? [];
  const [first = '', ...rest] = name.split('/');
  const hasRegistry = rest.length > 0 && (/[.:]/.test(first) || first === 'localhost');
  const registry = hasRegistry ? first.toLowerCase().replace(/^index\.docker\.io$/, 'docker.io') : 'docker.io';
  const path = hasRegistry ? rest.join('/') : name;
  const repository = registry === 'docker.io' && !path.includes('/') ? `library/${path}` : path;
  return { registry, repository, version: digest === undefined ? tag : `@${digest}` };
}

/** The name in a conda package or a Python requirement, in lower case. */
export function packageName(requirement: string): string {
  return (/^(?:[\w./-]+::)?([\w.+-]+)/.exec(requirement)?.[1] ?? requirement).toLowerCase();
}
