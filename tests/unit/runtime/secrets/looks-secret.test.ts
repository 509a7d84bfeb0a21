import { describe, expect, it } from 'vitest';

import { isSecretFile, isSecretPath, isSecretVariable, textOf } from '#runtime/secrets/looks-secret.ts';

import CASES from './cases.json' with { type: 'json' };

const pem = (label: string): string => `-----BEGIN ${label}-----\n${'QUJD'.repeat(16)}\n-----END ${label}-----\n`;
const TOKEN = `hf_${'a1B'.repeat(11)}`;

it.each([
  ['A=1\r\nAPI_KEY=made-up-4711\r\n', true],
  ['export API_KEY = "made$up"', true],
  ['A=1\nAPI_KEY=$OTHER\nAPI_TOKEN=\nUSE_AUTH=true\r\nCONFIG_PASSWD=y', false],
])('judges any hidden file by its assignments: %j', (text, isSecret) => {
  expect(isSecretFile('.dev.vars', text)).toBe(isSecret);
});

describe('the cases that also test the Python client', () => {
  it('judges paths', () => {
    expect([...CASES.secretPaths, ...CASES.harmlessPaths].filter(isSecretPath)).toEqual(CASES.secretPaths);
  });

  it('judges variables', () => {
    const all = [...CASES.secretVariables, ...CASES.harmlessVariables];
    expect(all.filter(([name = '', value = '']) => isSecretVariable(name, value))).toEqual(CASES.secretVariables);
  });
});

it('finds a secret word anywhere in the name of an environment variable, and none in the working directory', () => {
  expect(isSecretVariable('SECRET_KEY_BASE', 'abcdefghij')).toBe(true);
  expect(isSecretVariable('PWD', '/home/me')).toBe(false);
});

it.each([
  ['id_rsa.bak', pem('OPENSSH PRIVATE KEY')],
  ['cert.pem', pem('CERTIFICATE') + pem('PRIVATE KEY')],
  ['account.json', JSON.stringify({ private_key: pem('PRIVATE KEY') })],
  ['train.py', `login("${TOKEN}")\n`],
  ['.cache/huggingface/token', 'abc'],
  ['tokens/token.csv', 'user,token\nana,9f8e7d6c5b4a39281706\n'],
  ['passwords.csv', 'site,password\nbank,horse\n'],
  ['terraform.tfstate', '{}'],
  ['wp-config.php', '<?php define( "DB_PASSWORD", "Summer2024!" );'],
  ['smb.creds', 'username=a\npassword=Summer2024!\n'],
  ['vault_pass.txt', 'Summer2024!\n'],
  ['db.ini', '[db]\npassword = hunter22\n'],
  ['.config/tool/hosts.yml', 'host:\n  token: 0123456789abcdef\n'],
  ['settings.json', '{"user":"me","password":"hunter22"}'],
  ['.env', 'VAT=25\nexport DB_PASSWORD="x" # local\n'],
  ['.env.local', '# API_KEY=abc\n'],
  ...['hunter2', 'DB_PW=x', 'SECRET=#x', '# password: x', 'APP_KEY=base64:abcdefgh', `SMS=${'9f'.repeat(16)}`, 'DB=me:x@tcp(db)/a'].map(
    (line) => ['.env', line],
  ),
  ['.env', 'A=1\n'.repeat(4096)],
  ['.Renviron', `HUB=${TOKEN}\n`],
  ['prod.env', 'DB=postgres://me:x@db/a\n'],
  ['.aws/.env', 'A=1\n'],
  ['pip.conf', 'index-url = https://me:hunter2@pypi.example/simple\n'],
])('%s looks secret by its name or contents', (name, start) => expect(isSecretFile(name, start)).toBe(true));

it.each([
  ['/usr/lib/ssl/cert.pem', pem('CERTIFICATE')],
  ['.env', '# Rates\r\nexport VAT=25 # percent\r\n\r\nAPI_KEY=""\r\nDB=postgres://db/a\r\n'],
  ['.env', 'SORT_KEY=name\nMAX_TOKENS=512\nPASSWORD=\nMODEL=meta-llama/Llama-3.1-8B\n'],
  ['.Renviron', 'R_MAX_VSIZE=16Gb\n'],
  ['cluster.env', 'module load gcc\n'],
  ['id_rsa.pub', 'ssh-rsa AAAA me\n'],
  ['go/token/token.go', 'password = readPassword\n'],
  ['site-packages/hub/example.py', `login("${TOKEN}")\n`],
  ['notes.md', 'AKIAIOSFODNN7EXAMPLE\n'],
  ['db.yml', '# password: hunter22\npassword: ${PASSWORD}\nuse_secret: false\n'],
  ['data/token_counts.csv', 'token,count\nthe,7\n'],
  ['vocab.json', '{\n  "password": 123456,\n  "token": 7\n}'],
  ['tokenizer_config.json', '{\n  "eos_token": "<|endoftext|>",\n  "unk_token": "UNKNOWN",\n  "add_bos_token": false\n}'],
])('%s does not look secret', (name, start) => expect(isSecretFile(name, start)).toBe(false));

it.each(['ghp_', 'glpat-', 'xoxb-', 'pypi-AgE', 'sk-', 'AKIA', 'ASIA', 'AIza', 'eyJ0123456789.eyJ', '//hooks.slack.com/services/'])(
  'a file with nothing but a token that starts with %s looks secret',
  (start) => {
    expect(isSecretFile('a.py', start + '1'.repeat(start.endsWith('IA') ? 16 : 35))).toBe(true);
  },
);

it.each([
  ['.env.local.example', 'API_KEY=changeme # set it\nDB_PASSWORD=<password>\nS3_KEY=your-s3-key\nOPENAI_API_KEY=sk-...\n', false],
  ['.env.example', 'DB=postgresql+psycopg://user:password@localhost/db\n', false],
  ['.env.example', 'API_KEY=sk-your-key-here\nSECRET_KEY=change-me-in-production\nTOKEN=${CI_TOKEN}\nREDIS_PASSWORD=null\n', false],
  ['.env.example', 'DB=postgres://postgres:postgres@localhost:5432/app\n', false],
  ['.env.example', 'DB=postgres://admin:admin@db.example.com/app\n', true],
  ['.env.example', 'DB=postgres://app:hunter2@localhost/app\n', true],
  ['.env.example', 'DB_PASSWORD=hunter2\n', true],
  ['.env.example', 'DB_PASSWORD=xKqWzRtPvBnM\n', true],
  ['.env.example', 'POSTGRES_PASSWORD=postgres\nDB="postgresql://johndoe:randompassword@localhost:5432/mydb?schema=public"\n', false],
  ['db.yml', 'password: Tr0ub4dor  # prod\n', true],
  ['db.yml', 'password: "!Tr0ub4dor"\n', true],
  ['db.yml', 'password: !vault_entry\n', false],
  ['model.yml', 'bos_token: "start"  # marks the beginning\n', false],
  ['en.json', '{"password": "********",\n"secret": "@:common.password"\n}', false],
  ['reset-password.js', "const rules = { password: 'required' };", false],
  ['secrets.py', 'ENV_API_KEY = "OPENAI_API_KEY"', false],
  ['config.py', 'API_KEY = "Zk3Qm9Xv7Lp2Rt8Wn4Yb6Hc1"', true],
  ['keys.py', 'API_KEY = "Zk3Qm9Xv7Lp2Rt8Wn4Yb6Hc1"', true],
  ['keys.py', 'ESCAPE_KEY = "escape"', false],
  ['local.mk', 'API_KEY = Zk3Qm9Xv7Lp2Rt8Wn4Yb6Hc1', true],
  ['env.bat', 'set API_KEY=Zk3Qm9Xv7Lp2Rt8Wn4Yb6Hc1\r\n', true],
  ['#.env#', 'API_KEY=Zk3Qm9Xv7Lp2Rt8Wn4Yb6Hc1', true],
  ['config.py', 'DB_PASSWORD: str = "Tr0ub4dor"', true],
  ['settings.py', 'SECRET_KEY = "django-insecure-a1b2c3d4"\nPASSWORD = os.environ["PW1"]\nDB = {"PASSWORD": "postgres"}', false],
  ['api_keys.py', `WEATHER_KEY = "${'a1'.repeat(16)}"`, true],
  ['db_credentials.R', 'pwd <- "Tr0ub4dor"', true],
  ['appsettings.json', '{"db": "Server=a;Password=Tr0ub4dor;"}', true],
  ['app.properties', 'url=jdbc:mysql://a/b?user=c&password=Tr0ub4dor', true],
  ['rclone.conf', 'pass = Tr0ub4dor', true],
  ['app.toml', 'db = { user = "a", password = "(Tr0ub4dor" }', true],
  ['ci.yml', 'password: ${{ secrets.DB1_PASSWORD }}\nsecret: $DB1_SECRET\ncache_key: v1-deps-2024\n', false],
  ['package.json', '{\n  "generate-password": "^1.7.1-beta",\n}', false],
  ['run.ini', 'ecut_pw = 450.00\n', false],
  ['en.json', '{\n  "password": "Password"\n}', false],
  ['models.yaml', 'api_key: os.environ/OPENAI_API_KEY\nsecret: YOUR_SECRET_HERE\npassword: changeme\n', false],
  ['token_counts.json', '{"the": 7}', false],
  ['db.yml', 'password: "!SunshineDay"', true],
  ['selectors.json', '{"password": "#passwordField"}', false],
  ['env.sh', 'export DB_PASS=Tr0ub4dor\n', true],
  ['build.ini', 'first_pass = analysis\n', false],
  ['terraform.tfvars', 'db_password = "Tr0ub4dor"\n', true],
  ['secrets.py', 'DB_PASSWORD = "Tr0ub4dor"\n', true],
  ['secrets.py', 'password = read_password\nname = "database"\n', false],
  ['.env', 'DB_PASSWORD=changeme\n', true],
  ['.npmrc', '# Pin versions.\nsave-exact=true\n', false],
  ['.npmrc', 'save-exact=true\n//example.org/:_authToken=abc\n', true],
  ['repo/.git/config', '[http]\n\textraheader = AUTHORIZATION: basic eC1h\n', true],
])('judges %s with %j', (name, text, expected) => {
  expect(isSecretFile(name, text)).toBe(expected);
});

it('finds a token in UTF-16', () => {
  expect(isSecretFile('out.log', textOf(Buffer.from(`\ufeff${TOKEN}`, 'utf16le')))).toBe(true);
});
