import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { CACHE_FOLDER, DATA_FOLDER, ROOT, STATE_FOLDER, userFolders } from '#runtime/programs/locations.js';

describe('default folders', () => {
  it('are inside a clone', () => {
    expect([DATA_FOLDER, STATE_FOLDER, CACHE_FOLDER]).toEqual(['data', 'agent-state', '.programs'].map((name) => path.join(ROOT, name)));
  });

  it('follow the XDG variables on Linux, unless they are empty or relative', () => {
    expect(userFolders('linux', { XDG_DATA_HOME: '/srv', XDG_STATE_HOME: '', XDG_CACHE_HOME: 'here' }, '/home/u')).toEqual({
      data: '/srv/corpgrid/data',
      state: '/home/u/.local/state/corpgrid/agent-state',
      cache: '/home/u/.cache/corpgrid',
    });
  });

  it('are the standard ones on macOS and Windows', () => {
    expect(userFolders('darwin', {}, '/Users/u')).toEqual({
      data: '/Users/u/Library/Application Support/corpgrid/data',
      state: '/Users/u/Library/Application Support/corpgrid/agent-state',
      cache: '/Users/u/Library/Caches/corpgrid',
    });
    expect(userFolders('win32', { LOCALAPPDATA: 'D:\\Local' }, 'C:\\Users\\u')).toEqual({
      data: 'D:\\Local\\corpgrid\\data',
      state: 'D:\\Local\\corpgrid\\agent-state',
      cache: 'D:\\Local\\corpgrid\\cache',
    });
  });
});
