import { type ChangeOf, ON_OFF, type Settings, SWITCH, type ValuesOf } from '../setting.ts';

/** The settings that only a pool has. The coordinator reads them in `PoolRules.settings`; agents do not get them. */
export const POOL_SETTINGS = {
  peers: {
    ...SWITCH,
    flag: '--peers <switch>',
    help: 'let its devices serve chunks to each other',
    field: { label: 'Let its devices serve data to each other, if their agents run with --peers' },
    words: { true: 'on; a device serves the others if its agent runs with --peers PORT' },
  },
  temporaryBuilders: {
    ...SWITCH,
    flag: '--temporary-builders <switch>',
    help: 'let the devices that its autoscaler starts from now on build environments',
    field: { label: 'Let the devices that its autoscaler starts build environments' },
    words: { true: 'on' },
  },
  makeRoom: {
    ...ON_OFF,
    checked: 'off',
    flag: '--make-room <switch>',
    help: 'on (default) or off: suspend or restart running shards on its devices to make room for waiting work',
    field: { label: 'Never interrupt running shards to make room for waiting work' },
    words: { off: 'off; running shards are not interrupted for waiting work' },
  },
} satisfies Settings;
export type PoolSettings = ValuesOf<typeof POOL_SETTINGS>;
export type PoolSettingsChange = ChangeOf<typeof POOL_SETTINGS>;
