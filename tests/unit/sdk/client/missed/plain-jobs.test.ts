import { once } from 'node:events';
import { realpathSync } from 'node:fs';
import { createServer } from 'node:net';

import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';

import { NO_RECORD } from '#contract/agent/watch-record.ts';
import { capturedMisses } from '#sdk/client/capture/check-job.ts';
import { ShardChecker } from '#sdk/client/capture/check-shards.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

afterEach(() => void vi.unstubAllEnvs());

const FILES = {
  'p/data/a.csv': '',
  'p/data/b.csv': '',
  'p/mixed/a.csv': '',
  'p/mixed/id_rsa': '-----BEGIN OPENSSH PRIVATE KEY-----\nmadeUpMadeUpMadeUpMadeUpMadeUpMadeUpMadeUpMadeUpMadeUp\n',
  'p/__pycache__/a.pyc': '',
  'p/node_modules/x/index.js': '',
  'p/conf/a.json': '',
  'p/conf/app.yaml': 'password: Made-up-4711\n',
  'Downloads/a.csv': '',
  'notes/keys.yaml': 'password: Made-up-4711\n',
  'rates/a': '',
  '.pyenv/lib/token.py': '',
  '.cargo/credentials.toml': '',
  '.gitconfig': '',
  '.cache/tool/a': '',
  '.aws/credentials': 'made up',
  '.config/tool/upload.token': '',
};

/** The home folder has the project `p`. Each shard is a list of observations, as a kind and a subject. */
async function judge(shards: string[][], settings: object = {}, files: object = {}) {
  const home = realpathSync(await temporaryFolder('plain'));
  writeTree(home, { ...FILES, ...files });
  vi.stubEnv('HOME', home);
  const places = { root: `${home}/p`, folder: `${home}/p`, outFolders: [], shardFiles: [], inputs: [], moved: [] };
  const origin = { ...places, scope: 'user', software: 'machine', packedAt: Infinity, mayCapture: true, ...settings };
  const checker = new ShardChecker(origin);
  const checked = shards.map((lines, shard) => {
    const observations = ['checked', ...lines].map((line) => [...line.split(' '), '', ''].slice(0, 3));
    return checker.check({ shard, seconds: 1, output: { size: 0 }, device: 'a' }, [{ device: 'a', failed: false, observations }]);
  });
  return capturedMisses(NO_RECORD, checked, origin, undefined, shards.length).warnings.join('\n');
}

describe.runIf(process.platform === 'linux')('a plain job', () => {
  it.each([
    ['missing data/a.csv', {}, '--input data'],
    ['listing data 0', { scope: 'project' }, '--input data'],
    ['missing mixed/a.csv', {}, '--input mixed/a.csv'],
    ['missing conf/a.json', {}, '--input conf/a.json'],
    ['missing ~/Downloads/a.csv', {}, expect.stringMatching(/Downloads\/a\.csv$/)],
    ['unsent mixed/id_rsa', {}, '--input mixed/id_rsa'],
    ['missing node_modules/x/index.js', {}, '--capture'],
    ['missing ~/.gitconfig', {}, '--capture'],
    ['missing ~/.config/tool/upload.token', {}, '--capture'],
    ['missing ~/.pyenv/lib/token.py', {}, '--capture'],
    ['missing /usr/bin/env', { hasSystem: true }, '--capture'],
    ['unfound /usr/bin/env', {}, '--capture'],
    ['unfound /usr/bin/env', { mayCapture: false }, '--bring /usr/bin/env'],
    ['connection db.example:5432', {}, '--allow-host db.example:5432'],
    ['input', {}, '--stdin'],
  ])('that reports "%s" with %j is told to add %s', async (line, settings, options) => {
    expect((await judge([[line]], settings)).split('. Add ')[1]).toEqual(options);
  });

  it('fails for a secret in a visible folder of the home folder, and offers to send it', async () => {
    const text = await judge([['unsent ~/notes/keys.yaml']], {});
    expect(text).toMatch(/keys.yaml, which was withheld.*--exclude.*Add --input \S+\/notes\/keys.yaml$/);
  });

  it.each([
    ['missing data/c.csv', {}],
    ['missing data/a.csv', { packedAt: 0 }],
    ['missing data/a.csv', { exclude: ['*.csv'] }],
    ['missing data/a.csv', { isBare: true }],
    ['missing __pycache__/a.pyc', {}],
    ['missing node_modules/x/index.js', { declares: 'npm' }],
    ['missing /usr/bin/env', {}],
    ['missing ~/.cache/tool/a', {}],
    ['missing ~/.cache/tool/a', { hasSystem: true }],
    ['missing ~/.aws', {}],
    ['missing ~/.aws/credentials', {}],
    ['missing ~/.cargo/credentials.toml', {}],
    ['missing ~/.gitconfig', { declares: 'other' }],
    ['missing ~/rates/a', { scope: 'project' }],
    ['unfound /usr/bin/no-such-program', {}],
    ['unfound /usr/bin/env', { scope: 'project' }],
    ['connection db.example:5432', { scope: 'project' }],
    ['connection /tmp/no-such-socket', {}],
    ['untouched', {}],
  ])('that reports "%s" with %j is right', async (line, settings) => {
    expect(await judge([[line]], settings)).toBe('');
  });

  it('has lacked a program of the user that its image does not have', async () => {
    const inImage = { software: 'image', declares: 'other', mayCapture: false };
    expect(await judge([['unfound /usr/bin/env']], inImage)).toMatch(/ran in an image without \/usr\/bin\/env.*--clean/);
  });

  it('that cannot be captured is told to send a link into a system folder with --input', async () => {
    const root = realpathSync(await temporaryFolder('linked'));
    writeTree(root, { data: '-> /usr/share/doc' });
    const settings = { root, folder: root, outerLinks: [`${root}/data`], declares: 'other', mayCapture: false };
    expect(await judge([['missing /usr/share/doc']], settings)).toMatch(/Add --input data$/);
  });

  it('has not lacked the environment that was built in place of the active one', async () => {
    expect(await judge([['missing /opt']], { replaced: ['/opt'] })).toBe('');
  });

  it('has lacked what is beside a project in a system folder', async () => {
    expect(await judge([['missing ../LC_CTYPE']], { root: '/usr/lib/locale/C.utf8/LC_MESSAGES' })).toContain('LC_CTYPE');
    expect(await judge([['missing ../lib']], { root: '/usr/share' })).toBe('');
  });

  it('has lacked a server on loopback only while the user has one', async () => {
    const server = createServer().listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const shards = [[`connection 127.0.0.1:${server.address().port}`]];
    expect(await judge(shards)).toMatch(/could not connect to 127.0.0.1:\d+.*--clean/);
    await once(server.close(), 'close');
    expect(await judge(shards)).toBe('');
  });

  it('without a placeholder fails only if no shard has touched its file', async () => {
    expect(await judge([['untouched'], ['untouched']], { needsOwnFile: true })).toMatch(/Put \{file\} into the command$/);
    expect(await judge([['untouched'], []], { needsOwnFile: true })).toBe('');
  });

  it('cannot write to the terminal', async () => {
    expect(await judge([['missing \x1b[2J']], {}, { 'p/\x1b[2J': '' })).toContain('lacked \ufffd[2J');
  });

  const reading = (name: string, text: string, command = 'true') =>
    judge([[`source ${name}`]], { withheldVariables: ['API_KEY'], command }, { [`p/${name}`]: text });

  it.each([
    ['settings.py', 'import os\nkey = os.environ.get("API_KEY")\n'],
    ['a.R', "Sys.getenv('API_KEY')"],
    ['b.js', 'const { RATE, API_KEY } = process.env;'],
    ['a.pl', 'print $ENV{API_KEY};'],
    ['lib.sh', 'API_KEY=${API_KEY:-1}'],
    ['Makefile', 'all:\n\techo $(API_KEY)'],
    ['solver', '\x7fELF\0getenv\0API_KEY\0'],
    ['empty.sh', '', 'echo $API_KEY'],
    ['job.slurm', 'echo ${#API_KEY}'],
    ['job', 'printenv API_KEY', 'bash -e job'],
    ['a.awk', 'BEGIN { print ENVIRON["API_KEY"] }'],
    ['a.jq', '$ENV.API_KEY'],
    ['../common.js', 'process.env.API_KEY'],
    ['cli.py', '@click.option("--key", envvar="API_KEY")'],
    ['conf.py', 'class Settings(BaseSettings):\n    api_key: str = ""'],
    ['main.go', 'Key string `env:"API_KEY,required"`'],
    ['package.json', '{"scripts":{"go":"npm run step","prestep":"tool $API_KEY"}}', 'npm run go'],
    ['Makefile', 'ifdef API_KEY\nendif'],
    ['Makefile', 'ifndef API_KEY\nAPI_KEY = dev\nendif'],
    ['a.sh', 'if [ -z "$API_KEY" ]; then\nAPI_KEY=dev\nfi'],
    ['a.py', 'os.path.expandvars("$API_KEY")'],
    ['target/app', '\x7fELF\0missingAPI_KEYfound'],
    ['app.properties', 'key=${API_KEY:none}'],
    ['app.yaml', 'model:\n  key_env: API_KEY\n'],
    ['app.toml', 'key_env = "API_KEY"'],
  ])('fails for a withheld variable that %s reads', async (name, text, command) => {
    expect(await reading(name, text, command)).toMatch(/needed the variable API_KEY.*env -u API_KEY corpgrid.*--secret API_KEY$/);
  });

  const opening = (name: string, text: string, subject = name) =>
    judge([[`text ${subject}`]], { withheldVariables: ['API_KEY'] }, { [`p/${name}`]: text });

  it.each([
    ['app.json', '{"key": "${API_KEY}"}'],
    ['.tool.json', '{"keyVariable": "API_KEY"}'],
    ['page.j2', 'key is {{ env.API_KEY }}.'],
    ['letter.txt', 'Dear $API_KEY,'],
    ['pom.xml', '<key>${env.API_KEY}</key>'],
    ['names.txt', 'RATE\r\nAPI_KEY\r\n'],
    ['conf/301.json', '["API_KEY"]', 'conf/*.json'],
  ])('fails for a withheld variable to which %s refers', async (name, text, subject) => {
    expect(await opening(name, text, subject)).toMatch(/needed the variable API_KEY/);
  });

  it.each([
    ['notes.txt', 'Set API_KEY before you start.'],
    ['README.md', 'curl -u $API_KEY'],
    ['guide/setup.md', 'curl -u $API_KEY'],
    ['app.json', '{"API_KEY": 1, "key": "${OTHER_API_KEY}"}'],
    ['conf/301.txt', '$API_KEY', 'conf/*.json'],
  ])('finds no reference to a variable in %s', async (name, text, subject) => {
    expect(await opening(name, text, subject)).toBe('');
  });

  it('does not search a text above 16 MiB', async () => {
    const sized = (bytes: number) => '$API_KEY\n'.padEnd(bytes, 'a\n');
    expect(await opening('a.txt', sized(16 * 1024 ** 2))).toMatch(/needed the variable API_KEY/);
    expect(await opening('a.txt', sized(16 * 1024 ** 2 + 1))).toBe('');
  });

  it.each([
    ['wc {file}', 'corpus/a.txt', /^$/],
    ['./count.sh {file}', 'corpus/*.txt', /^$/],
    ['sh -e {file}', 'corpus/a.txt', /needed the variable API_KEY/],
    ['sh -c envsubst < {file}', 'corpus/a.txt', /needed the variable API_KEY/],
    ['sh -c . ./{file}', 'corpus/a.txt', /needed the variable API_KEY/],
  ])('searches a shard’s own file only if the command interprets it: %s', async (command, subject, message) => {
    const settings = { withheldVariables: ['API_KEY'], command, shardFiles: ['corpus/a.txt'] };
    expect(await judge([[`text ${subject}`]], settings, { 'p/corpus/a.txt': 'echo $API_KEY' })).toMatch(message);
  });

  it.each(['runs/a.yaml', 'runs/a.json', 'runs/a.j2', 'runs/a.ENV'])('searches the shard’s own file %s', async (name) => {
    const settings = { withheldVariables: ['API_KEY'], command: 'train {file}', shardFiles: [name] };
    expect(await judge([[`text ${name}`]], settings, { [`p/${name}`]: '{"key": "${API_KEY}"}' })).toMatch(/needed the variable API_KEY/);
  });

  it.each([
    ['./job.sh {file}', 'source job.sh', 'a.txt', /needed the variable API_KEY/],
    ['python3 count.py {file}', 'source count.py', 'issues/1.json', /^$/],
    ['sh -c gzip -c {file} | wc -c', 'text a.yml', 'a.yml', /^$/],
    ['wc -l {file}', 'source a.sh', 'a.sh', /^$/],
    ['sh -c jq -n "$(cat {file})"', 'source a.sh', 'a.sh', /needed the variable API_KEY/],
    ['bats {file}', 'text a.bats', 'a.bats', /needed the variable API_KEY/],
    ['sh -c bash < {file}', 'text a.txt', 'a.txt', /needed the variable API_KEY/],
    ['sh -c cat {file} | sh', 'text a.txt', 'a.txt', /needed the variable API_KEY/],
    ['sh -c sort=asc ./a.sh', 'source a.sh', 'a.sh', /needed the variable API_KEY/],
    ['sh -c cat {file} | sh', 'source a.sh', 'a.sh', /needed the variable API_KEY/],
  ])('judges the own file of `%s` by what reads it', async (command, used, name, message) => {
    const files = { 'p/job.sh': 'source "$1"', 'p/count.py': 'load_dotenv()\nmodel.eval()', [`p/${name}`]: 'echo $API_KEY' };
    const settings = { withheldVariables: ['API_KEY'], command, shardFiles: [name] };
    expect(await judge([[used, `text ${name}`]], settings, files)).toMatch(message);
  });

  it.each([
    ['java Main', /needed the variable JAVA_TOOL_OPTIONS/],
    ['sh a.sh', /^$/],
  ])('judges the withheld options of Java for `%s`', async (command, message) => {
    expect(await judge([[]], { withheldVariables: ['JAVA_TOOL_OPTIONS'], command })).toMatch(message);
  });

  it('fails for a file of the user’s TMPDIR that a shard has looked for in /tmp', async () => {
    const ownTmp = await temporaryFolder('own');
    writeTree(ownTmp, { 'corpgrid-stage': '' });
    expect(await judge([['missing /tmp/corpgrid-stage']], { ownTmp })).toMatch(/needed the variable TMPDIR/);
    expect(await judge([['missing /tmp/corpgrid-other']], { ownTmp })).toBe('');
  });

  it('finds a withheld variable at the end of a large program', async () => {
    expect(await reading('solver', `\x7fELF\0getenv\0${'x'.repeat(17_000_000)}\0API_KEY\0`)).toMatch(/needed the variable API_KEY/);
  });

  it.each([
    ['a.py', 'import os\nAPI_KEY = os.environ.get("OTHER")\n# os.environ["API_KEY"]'],
    ['b.py', 'print(row["API_KEY"])'],
    ['a.sh', 'API_KEY=3\necho $API_KEY'],
    ['package.json', '{"scripts":{"go":"tool","deploy":"tool $API_KEY"}}', 'npm run go'],
    ['pyproject.toml', 'passenv = ["API_KEY"]'],
    ['target/app', '\x7fELF\0OTHER_API_KEY\0'],
    ['b.sh', 'echo $API_KEY', 'API_KEY=test sh b.sh'],
    ['node_modules/a/index.js', 'process.env.API_KEY'],
  ])('finds no such variable in %s', async (name, text, command) => {
    expect(await reading(name, text, command)).toBe('');
  });
});
