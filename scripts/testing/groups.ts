import { filesMatching } from './find-tools.ts';

/** The costly slow files, by the cause of their cost. `--nightly` leaves them out, and `--group NAME` runs them. */
export interface Group {
  readonly name: string;
  /** Globs below `tests/`, without `.slow.test.ts`. */
  readonly files: readonly string[];
  /** A cheap file of the group, which `--nightly` runs too. */
  readonly nightly: string;
  /** A change below one of these paths, or of one of the group's files, calls for the group. */
  readonly sources: readonly string[];
}

export const GROUPS: readonly Group[] = [
  {
    name: 'emulation',
    files: [
      'integration/{cgroup-guest,debian-13,machines/debian,machines/other-linux,builds/other-platforms}',
      'integration/platforms/{gnome,gvisor,mixed-fleet,msi,windows-*,wine}',
      'integration/deploy/{containers,kubernetes,pods,slurm}',
      'integration/{inference/gpus,inference/cache/large-batches,engines/gpu-trial}',
      'faults/kernel-checkpoint',
    ],
    nightly: 'integration/platforms/wine',
    sources: [
      'agent/builds',
      'agent/drivers/kernel',
      'agent/engines',
      'agent/sandbox',
      'agent/telemetry',
      'bin/machine',
      'bin/service',
      'deploy',
      'runtime/os',
      'scripts/package',
    ],
  },
  {
    name: 'installations',
    files: [
      'integration/{package,plain-machine,upgrade,upgrade-format-3,python/install}',
      'integration/machines/{installed,join,login-line,update,update-*}',
      'integration/engines/{converter-install,first-load,first-pull,old-cxx-library}',
    ],
    nightly: 'integration/machines/join',
    sources: [
      'agent/engines',
      'agent/machine',
      'bin/conversion',
      'bin/launcher',
      'bin/machine',
      'contract/agent',
      'gateway/join',
      'package-lock.json',
      'runtime/programs',
      'runtime/release',
      'scripts/package',
      'sdk/python/pyproject.toml',
      'store/dump',
      'store/migrations',
    ],
  },
  {
    name: 'models',
    files: [
      '{conformance/engines,conformance/trained-models,faults/trained-model,e2e/ui-transcription}',
      'integration/transcription/*',
      'integration/engines/{onnx,onnx-trial,saved-checkpoints,model-servers/equal-replies,model-servers/real-servers}',
      'integration/inference/{llama-converter,lm-eval,reference-*,trained-*,control/granite,drafts/audited-drafts,text/smollm3}',
    ],
    nightly: 'integration/inference/trained-model',
    sources: [
      'agent/engines',
      'agent/inference',
      'agent/models',
      'agent/speech',
      'bin/conversion',
      'gateway/transcription',
      'sdk/safetensors',
    ],
  },
  {
    name: 'programs',
    files: [
      'integration/{brought-programs,capture-rule,command-files,everyday-programs,local-results,photos,access/machine-software}',
      'integration/python/{executor,snakemake}',
      '{conformance/coding-agents,conformance/served-agents,conformance/ollama-clients,e2e/keycloak}',
      'unit/agent/drivers/process/{real-programs,runtimes}',
    ],
    nightly: 'unit/agent/drivers/process/real-programs',
    sources: [
      'agent/drivers/process',
      'agent/sandbox',
      'gateway/access',
      'gateway/dialects',
      'sdk/client/capture',
      'sdk/client/installed',
      'sdk/client/missed',
      'sdk/client/pack',
      'sdk/python',
    ],
  },
  {
    name: 'environments',
    files: [
      'integration/builds/{conda,functions,images,kept-files,local-image,notebook,one-more-package,own-programs}',
      'integration/builds/{packages,pypi,session-policy,three-days,without-mounts}',
      'integration/python/environment',
    ],
    nightly: 'integration/builds/conda',
    sources: [
      'actors/services/environments',
      'agent/builds',
      'agent/environments',
      'runtime/environments',
      'sdk/python/src/corpgrid/_environment',
    ],
  },
];

/**
 * These do not run beside another file, and neither do the groups' files. They measure time or a share of the CPU, or change what all
 * processes of the machine see.
 */
export const ALONE: readonly string[] = [
  'faults/desks',
  'integration/{manual,production,database/retired-devices,gateway/failover-bench,gateway/openai,inference/threads}',
];

/** These check invariants under random faults. A violation depends on timing, so a second try would hide it. */
export const findsRareFaults = (file: string): boolean => /^tests\/faults\/(network|deployments)\./.test(file);

const slowFiles = (globs: readonly string[], files: readonly string[]): string[] =>
  filesMatching(
    globs.map((glob) => `${glob}.slow`),
    files,
  );

export const filesOf = (group: Pick<Group, 'files'>, files: readonly string[]): string[] => slowFiles(group.files, files);

/** The files outside the groups, and the cheap file of each group. */
export function nightlyFiles(files: readonly string[]): string[] {
  const costly = GROUPS.flatMap((group) => filesOf(group, files).filter((file) => file !== `tests/${group.nightly}.slow.test.ts`));
  return files.filter((file) => !costly.includes(file));
}

export const filesRunAlone = (files: readonly string[]): string[] =>
  slowFiles([...ALONE, ...GROUPS.flatMap((group) => group.files)], files);

/** @throws for an unknown name */
export function groupNamed(name: string): Group {
  const group = GROUPS.find((each) => each.name === name);
  if (group !== undefined) return group;
  throw new Error(`There is no group "${name}". The groups are ${GROUPS.map((each) => each.name).join(', ')}.`);
}

export function groupsCalledFor(changed: readonly string[]): Group[] {
  const hasChanged = (source: string): boolean => changed.some((file) => `${file}/`.startsWith(`${source}/`));
  return GROUPS.filter((group) => group.sources.some(hasChanged) || filesOf(group, changed).length > 0);
}
