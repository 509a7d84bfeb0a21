// The import rules of ARCHITECTURE.md. `npm run check` enforces them; type-only imports count unless a rule says otherwise.

/** The top-level modules of the product, and what each may import besides itself. */
const MAY_IMPORT = {
  runtime: [],
  contract: ['runtime'],
  store: ['contract', 'runtime'],
  actors: ['store', 'contract', 'runtime'],
  gateway: ['actors', 'store', 'contract', 'runtime'],
  coordinator: ['gateway', 'actors', 'store', 'contract', 'runtime'],
  agent: ['contract', 'runtime'],
  sdk: ['contract', 'runtime'],
  bin: ['coordinator', 'gateway', 'actors', 'store', 'agent', 'sdk', 'contract', 'runtime'],
  ui: ['sdk', 'contract', 'runtime'],
};
/** The folders of two modules, from top to bottom. A folder imports only those that follow it. */
const FOLDER_ORDER = {
  agent: `machine speech control link peers models inference attempt access builds sessions erasure environments drivers network sandbox
    engines telemetry bundle state bulk`,
  actors: `schedule notice history deployment device model-download model-pool audit generation job waits shard quorum placement tenant feed
    retention services`,
};
/** Development code may import the product, and the product never imports it. */
const DEVELOPMENT = ['scripts', 'tests', 'bench'];

const inside = (folders) => `^(${folders.join('|')})/`;
const PROTOCOL = '^actors/.*\\.protocol\\.ts$';
/** Data of runtime/secrets/, which a wheel can have only in its own folder. */
const SHARED_PATTERNS = '^sdk/python/src/corpgrid/file_patterns\\.json$';
const SHARED_BY_ACTORS = '^actors/[^/]+$';

/** The code that packs and submits a job, which also runs in the web UI. ui/vite.config.ts replaces the modules that need Node. */
const BROWSER_PACKING = [
  '^sdk/client/(batches/|pack/|run-flags/|(job-facts|pack-job|submit-job|upload-(all|batch|object))\\.ts$)',
  '^runtime/(chunks|secrets)/',
  '^runtime/files/(executable|file-entry|file-platform|file-set|file-set-disk|file-set-parts|glob|relative-path|scan-cache|small-files|spool)\\.ts$',
];

const layers = Object.entries(MAY_IMPORT).map(([name, allowed]) => ({
  name: `${name}-imports`,
  comment: `${name}/ may import ${[name, ...allowed].join(', ')}.`,
  from: { path: inside([name]) },
  to: { path: inside([...Object.keys(MAY_IMPORT), ...DEVELOPMENT]), pathNot: [inside([name, ...allowed]), SHARED_PATTERNS] },
}));

/** One rule for each folder of a module. All of them may import the files that match `exempt`. */
function oneDirection(module, exempt) {
  const folders = FOLDER_ORDER[module].split(/\s+/).map((name) => `${module}/${name}`);
  return folders.map((folder, at) => ({
    name: `${folder}-imports`,
    comment: `Of ${module}/, ${folder}/ may import only the folders after it in FOLDER_ORDER. Move what both need into the lower one.`,
    from: { path: inside([folder]) },
    to: { path: inside([module]), pathNot: [inside(folders.slice(at)), ...exempt] },
  }));
}

const rules = [
  ...layers,
  ...oneDirection('agent', []),
  ...oneDirection('actors', [PROTOCOL, SHARED_BY_ACTORS]),
  {
    name: 'shared-actor-files-import-no-actor',
    comment: 'Every actor may import the files directly in actors/, so they import only services and protocols.',
    from: { path: SHARED_BY_ACTORS },
    to: { path: '^actors/[^/]+/', pathNot: ['^actors/services/', PROTOCOL] },
  },
  {
    name: 'no-cycles',
    comment: 'Move what both files need into a third file, or declare the narrow interface that one of them uses.',
    from: {},
    to: { circular: true, via: { pathNot: PROTOCOL } },
  },
  {
    name: 'protocol-cycles-are-type-only',
    comment: 'Actors that send each other their refs name each other’s protocol types. They import no values from each other.',
    from: { path: PROTOCOL },
    to: { circular: true, dependencyTypesNot: ['type-only'] },
  },
  {
    name: 'no-unresolved-imports',
    comment: 'The other rules cannot check an import that does not resolve.',
    from: {},
    to: { couldNotResolve: true, path: '^[#.]' },
  },
  {
    name: 'actor-runtime-is-self-contained',
    comment: 'runtime/actor imports nothing outside itself.',
    from: { path: '^runtime/actor/' },
    to: { pathNot: '^runtime/actor/' },
  },
  {
    name: 'contract-is-browser-safe',
    // Browsers verify receipts too, and a second implementation of canonical JSON could produce different bytes.
    comment: 'contract/ may import only zod, two formatters and four pure files of runtime/, and no Node module.',
    from: { path: '^contract/' },
    to: {
      pathNot:
        '^contract/|^runtime/(identity/canonical|files/(file-entry|glob|relative-path))\\.ts$|(^|/)node_modules/(zod|pretty-bytes|pretty-ms)/',
    },
  },
  {
    name: 'clients-load-no-declarations',
    comment: 'Clients import only the types of contract/routes, because loading every schema would slow down their start.',
    from: { path: inside(['sdk', 'bin', 'ui', 'agent']) },
    to: { path: '^contract/routes/', dependencyTypesNot: ['type-only'] },
  },
  {
    name: 'actors-use-protocols',
    comment: 'An actor imports only the protocol and the types of another actor. The coordinator injects the definitions.',
    // waits/ is no actor. It applies placement's pure filters to devices that are not connected.
    from: { path: '^actors/([^/]+)/', pathNot: '^actors/waits/' },
    to: {
      path: '^actors/[^/]+/',
      pathNot: [
        '^actors/$1/',
        PROTOCOL,
        '^actors/(services|waits)/',
        // Helpers that two actors share are kept beside their main user.
        '^actors/quorum/(read-outputs|refusal-quota)\\.ts$',
        '^actors/job/(grant-access|job-pools)\\.ts$',
        '^actors/model-pool/choose-context\\.ts$',
        '^actors/tenant/attempt-key\\.ts$',
        '^actors/retention/sweep\\.ts$',
      ],
      dependencyTypesNot: ['type-only'],
    },
  },
  {
    name: 'inference-core-knows-no-dialect',
    comment: 'gateway/inference throws typed errors and calls a Dialect. It imports no dialect.',
    from: { path: '^gateway/inference/' },
    to: { path: '^gateway/dialects/' },
  },
  {
    name: 'sql-only-in-stores',
    comment: 'SQL and its drivers belong in store/, runtime/database and runtime/cluster/postgres.',
    from: { pathNot: `${inside(['store', 'runtime/database', 'runtime/cluster/postgres', 'tests', 'bench'])}|^mikro-orm\\.config\\.ts$` },
    to: { path: '(^|/)node_modules/(kysely|@mikro-orm|pg)/' },
  },
  {
    name: 'store-interface-only',
    comment: 'Actors and the gateway use the Store interface. The coordinator chooses the implementation.',
    from: { path: inside(['actors', 'gateway']) },
    to: { path: '^store/(postgres|entities|migrations)' },
  },
  {
    name: 'agent-runtime-parts',
    comment: 'The agent uses no database, cluster, presence or object store code.',
    from: { path: '^agent/' },
    to: {
      path: '^runtime/',
      pathNot: [
        '^runtime/(actor|chunks|environments|files|link|identity|net|observe|os|programs|release|secrets|tunnel)/',
        '^runtime/(host|errors|evict-oldest|listen-url|map-bounded|one-at-a-time|with-retries)\\.ts$',
      ],
    },
  },
  {
    name: 'ui-is-browser-safe',
    comment: 'Of runtime/ and sdk/, the UI may import only signature verification, the client’s routes, and the packing of jobs.',
    from: { path: '^ui/src/' },
    to: {
      path: '^(runtime|sdk)/',
      pathNot: [
        ...BROWSER_PACKING,
        '^runtime/errors\\.ts$',
        '^sdk/client/(installed/installed-programs|capture/job-view)\\.ts$',
        '^sdk/client/(api/|(open-exec|grid-api|transcription-stream)\\.ts$)',
        '^runtime/identity/(verify-pure|signature-law|canonical)\\.ts$',
      ],
    },
  },
  {
    name: 'packing-uses-the-file-platform',
    comment: 'This code also runs in a browser. Add what it needs of Node to FilePlatform.',
    from: { path: BROWSER_PACKING, pathNot: '/(file-platform|scan-cache|spool|tar-bundle|user-setup)\\.ts$' },
    to: { dependencyTypes: ['core'] },
  },
  {
    name: 'product-needs-no-development-package',
    comment: 'The installed package has none. node-llama-cpp is resolved by a hook, which only the inference host registers.',
    from: {
      path: inside(Object.keys(MAY_IMPORT).filter((name) => name !== 'ui')),
      pathNot: ['^agent/inference/llama-cpp/', '^bin/launcher/build-ui\\.ts$'],
    },
    to: { dependencyTypes: ['npm-dev'], dependencyTypesNot: ['type-only'] },
  },
  {
    name: 'composition-roots',
    comment: 'Within the product, only bin/ starts a coordinator or an agent.',
    from: { path: inside(['coordinator', 'agent']) },
    to: { path: '^(coordinator/coordinator|agent/agent)\\.ts$' },
  },
];

module.exports = {
  forbidden: rules.map((rule) => ({ ...rule, severity: 'error' })),
  options: {
    doNotFollow: { path: 'node_modules' },
    exclude: { path: '(^|/)(ui/dist|examples)/' },
    tsPreCompilationDeps: true,
    skipAnalysisNotInRules: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: { exportsFields: ['exports'], conditionNames: ['import', 'require', 'node', 'default', 'types'] },
  },
};
