import { describe, expect, it } from 'vitest';

import { bundlesOf, type Files, folderWith, packIn, refusalOf } from '#tests/support/packed-jobs.ts';

const PYPROJECT = `[project]
name = "my-lib"
version = "0.1"
dependencies = ["six>=1"]
optional-dependencies = { plot = ["rich"], test = ["pytest"], all = ["My_Lib[plot]"] }
`;
const PROJECT = { 'pyproject.toml': PYPROJECT, 'src/my_lib/__init__.py': '' };
const METADATA = '.corpgrid-python/my_lib-0.1.dist-info/METADATA';

const pack = async (files: Files, environment: object, more = {}) => packIn(await folderWith(files), { run: 'true', environment, ...more });

describe('a project’s own package', () => {
  it.each(['-e .', '--editable=./', '.', '-e file:.', '-e "."'])('is linked for the line %s, with its dependencies', async (line) => {
    const job = await pack({ ...PROJECT, 'r.txt': `${line}\n` }, { pip: 'r.txt' });
    expect(job.spec).toMatchObject({ environment: { pip: ['six>=1'] }, env: { PYTHONPATH: '/work/src:/work:/work/.corpgrid-python' } });
    expect((await bundlesOf(job)).at(-1)).toEqual({ [METADATA]: 'Metadata-Version: 2.1\nName: my-lib\nVersion: 0.1\n' });
    expect(job.warnings).toEqual([]);
  });

  it('is relative to an environment.yml, and keeps the job’s own PYTHONPATH first', async () => {
    const files = { 'envs/e.yml': 'dependencies: [python=3.11, pip: [-e ../lib]]', 'lib/pyproject.toml': PYPROJECT };
    const { spec } = await pack(files, { conda: 'envs/e.yml' }, { env: { PYTHONPATH: 'mine' } });
    expect(spec).toMatchObject({ environment: { conda: ['python=3.11'] }, env: { PYTHONPATH: 'mine:/work/lib:/work/.corpgrid-python' } });
  });

  it('has the extras that are named, also through another extra', async () => {
    expect((await pack(PROJECT, { pip: '.[all]' })).spec.environment).toEqual({ pip: ['six>=1', 'rich'] });
  });

  it('adds nothing to a list with hashes, as `uv export` writes it', async () => {
    const pinned = `six==1.17.0 --hash=sha256:${'0'.repeat(64)}`;
    expect((await pack({ ...PROJECT, 'r.txt': `-e .\n${pinned}\n` }, { pip: 'r.txt' })).spec.environment).toEqual({ pip: [pinned] });
  });

  it('follows the settings of setuptools, and puts its commands on the PATH', async () => {
    const text = `[project]\nname = "a"\ndynamic = ["dependencies"]\nscripts = { fit = "a.cli:main" }
[tool.setuptools]\npackage-dir = { "" = "python" }\ndynamic.dependencies.file = "deps.txt"`;
    const job = await pack({ 'pyproject.toml': text, 'deps.txt': 'six' }, { pip: '-e .' });
    expect(job.spec).toMatchObject({
      environment: { pip: ['six'] },
      env: { PYTHONPATH: '/work/python:/work/.corpgrid-python', PATH: expect.stringMatching(/^\/work\/\.corpgrid-python\/bin:/) },
    });
    expect((await bundlesOf(job)).at(-1)).toHaveProperty(['.corpgrid-python/bin/fit*'], expect.stringContaining('("a.cli").main()'));
  });

  it('gets a Python, and warnings for what a setup.py would have to run for', async () => {
    const job = await pack({ 'setup.py': 'setup(ext_modules=[])' }, { pip: '.' });
    expect(job.spec).toMatchObject({ environment: { conda: ['python'] }, env: { PYTHONPATH: '/work' } });
    expect(job.warnings).toEqual([expect.stringContaining('are not compiled'), expect.stringContaining('list them yourself')]);
  });

  it.each<[Files, string, object, string]>([
    [{}, '.', {}, 'not a Python project'],
    [{ 'pyproject.toml': '[project]\nname = "a"\nversion = 1.0.0\n' }, '.', {}, 'line 3 is not valid TOML'],
    [PROJECT, '.[gpu]', {}, 'has no extra "gpu"'],
    [PROJECT, '.', { workdir: false }, 'is not in the working directory'],
    [{ ...PROJECT, 'job/a': '' }, '.', { workdir: 'job' }, 'is not in the working directory'],
    [{ 'pyproject.toml': `${PYPROJECT}[tool.uv.sources]\nsix = { path = "../six" }` }, '.', {}, 'takes six from another place'],
  ])('is refused if it cannot work: %j %s %j', async (files, pip, more, message) => {
    expect((await refusalOf(pack(files, { pip }, more))).message).toContain(message);
  });
});
