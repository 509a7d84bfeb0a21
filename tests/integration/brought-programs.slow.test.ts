import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import sharp from 'sharp';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { type TreeFiles, writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { createPlainMachine } from '#tests/support/plain-machine.ts';

/** Large programs of this machine give their local results on an agent in a minimal Debian. */

const TIMEOUT_MS = 900_000;
const execute = promisify(execFile);
let grid: Grid;
let machine: ReturnType<typeof createPlainMachine>;

beforeAll(async () => {
  machine = createPlainMachine();
  grid = await startGrid();
  await grid.startAgent('plain', { wrapper: machine.agentWrapper(grid.folder) });
}, TIMEOUT_MS);

afterAll(async () => {
  await grid.end();
  await machine.end();
});

function project(files: TreeFiles): string {
  const folder = mkdtempSync(path.join(grid.folder, 'project-'));
  writeTree(folder, files);
  return folder;
}

/** Runs the command on the grid and then here, and returns the two copies of its output. */
async function runBoth(cwd: string, command: readonly string[], output: string, more: readonly string[] = []) {
  const [program = '', ...args] = command;
  expect(existsSync(path.join(machine.root, 'usr/bin', program))).toBe(false);
  const out = `${cwd}-results`;
  const flags = ['--bring', program, ...more, '--workdir', cwd, '--output', output, '--out', out];
  const { code, stderr } = await grid.corpgrid('run', ...flags, '--', ...command);
  expect(code, stderr).toBe(0);
  expect(stderr).not.toMatch(/^\s*warning:/m);
  await execute(program, args, { cwd, env: { PATH: process.env['PATH'], HOME: project({}), LANG: 'C.UTF-8' } });
  return { here: path.join(cwd, output), there: path.join(out, output) };
}

const SCENE = `
import bpy
bpy.data.objects.remove(bpy.data.objects["Cube"])
bpy.ops.mesh.primitive_monkey_add(size=3)
material = bpy.data.materials["Material"]
bpy.context.object.data.materials.append(material)
nodes = material.node_tree.nodes
texture = nodes.new("ShaderNodeTexImage")
texture.image = bpy.data.images.new("grid", 256, 256)
texture.image.generated_type = "COLOR_GRID"
texture.image.filepath_raw = "texture.png"
texture.image.save()
texture.image.filepath = "//texture.png"
material.node_tree.links.new(texture.outputs["Color"], nodes["Principled BSDF"].inputs["Base Color"])
scene = bpy.context.scene
scene.render.engine = "CYCLES"
scene.render.resolution_percentage = 15
scene.cycles.samples = 8
scene.cycles.use_denoising = False
bpy.ops.wm.save_as_mainfile(filepath=__import__("os").path.abspath("scene.blend"), relative_remap=False)
`;

it('Blender renders the same pixels', { timeout: TIMEOUT_MS }, async () => {
  const cwd = project({});
  await execute('blender', ['-b', '--factory-startup', '--python-exit-code', '1', '--python-expr', SCENE], { cwd });
  const { here, there } = await runBoth(cwd, ['blender', '-b', 'scene.blend', '-o', '//frame#', '-f', '1'], 'frame1.png');
  const pixels = await sharp(here).raw().toBuffer();
  expect(new Set(pixels).size).toBeGreaterThan(100);
  expect(pixels.equals(await sharp(there).raw().toBuffer())).toBe(true);
});

it('LibreOffice writes the same PDF, with the same fonts', { timeout: TIMEOUT_MS }, async () => {
  const fonts = ['Arial', 'Times New Roman', 'Courier New', 'DejaVu Sans'];
  const paragraphs = readFileSync(path.join(ROOT, 'ARCHITECTURE.md'), 'utf8').replaceAll('<', '&lt;').split('\n\n');
  const body = paragraphs.map((text, n) => `<p style="font-family: '${fonts[n % fonts.length]}'">${text}</p>`).join('');
  const cwd = project({ 'report.html': `<html><meta charset="utf-8"><body>${body}</body></html>` });
  const env = { ...process.env, HOME: project({}) };
  await execute('soffice', ['--headless', '--convert-to', 'docx:MS Word 2007 XML', 'report.html'], { cwd, env });
  rmSync(path.join(cwd, 'report.html'));
  const { here, there } = await runBoth(cwd, ['soffice', '--headless', '--convert-to', 'pdf', 'report.docx'], 'report.pdf');
  // The pages and fonts precede the date and the document's id.
  const contentsOf = (file: string): string => readFileSync(file, 'latin1').replace(/\/CreationDate.*/s, '');
  expect(contentsOf(here).match(/\/Type\/Page\b/g)?.length).toBeGreaterThan(3);
  expect(contentsOf(there) === contentsOf(here)).toBe(true);
});

it('Maven compiles the same class against a library', { timeout: TIMEOUT_MS }, async () => {
  const repository = '/usr/share/maven-repo';
  const [version] = readdirSync(`${repository}/org/apache/maven/plugins/maven-compiler-plugin`);
  const cwd = project({
    'pom.xml': `<project>
      <modelVersion>4.0.0</modelVersion><groupId>corp</groupId><artifactId>greeter</artifactId><version>1</version>
      <properties><maven.compiler.source>11</maven.compiler.source><maven.compiler.target>11</maven.compiler.target></properties>
      <dependencies>
        <dependency><groupId>org.apache.commons</groupId><artifactId>commons-lang3</artifactId><version>debian</version></dependency>
      </dependencies>
    </project>`,
    'src/main/java/Greeter.java': `public class Greeter {
      public static void main(String[] names) { System.out.println(org.apache.commons.lang3.StringUtils.capitalize(names[0])); }
    }`,
  });
  // Debian's plug-in needs a file of junit5 without depending on it.
  const plugin = ['--bring', 'libmaven-compiler-plugin-java', '--bring', 'junit5'];
  const goal = `org.apache.maven.plugins:maven-compiler-plugin:${version}:compile`;
  const command = ['mvn', '--batch-mode', '--offline', `-Dmaven.repo.local=${repository}`, goal];
  const { here, there } = await runBoth(cwd, command, 'target/classes/Greeter.class', [...plugin, '--output', 'target/maven-status']);
  expect(readFileSync(there)).toEqual(readFileSync(here));
});
