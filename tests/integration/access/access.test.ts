import { afterAll, beforeAll } from 'vitest';

import { accessSuite } from './access.suite.ts';
import { badInputSuite } from './bad-input.suite.ts';
import { errorsSuite } from './errors.suite.ts';
import { linkSuite } from './link.suite.ts';
import { rolesSuite } from './roles.suite.ts';
import { type Scene, startScene } from './scene.ts';

// The suites share one grid, because starting it takes longer than they do.
let scene: Scene;
beforeAll(async () => {
  scene = await startScene();
});
afterAll(() => scene.end());

accessSuite(() => scene);
rolesSuite(() => scene);
errorsSuite(() => scene);
badInputSuite(() => scene, 3);
await linkSuite(() => scene, 1);
