<script lang="ts">
  import SelectField from '../../../parts/SelectField.svelte';
  import TextField from '../../../parts/TextField.svelte';
  import { defaultName, type JobForm } from './job-form.ts';

  /** The fields of a command. Each `name` is the flag that errors name, so that the form can focus the field. */
  let { form = $bindable(), paths }: { form: JobForm; paths: readonly string[] } = $props();

  const SOURCES = [
    { value: 'single', text: 'Once' },
    { value: 'each', text: 'Once per file' },
    { value: 'csv', text: 'Once per row of a CSV file' },
    { value: 'jsonl', text: 'Once per line of a JSONL file' },
    { value: 'array', text: 'Once per index' },
  ] as const;
  const EXAMPLES: Record<JobForm['source'], readonly [script: string, hint: string]> = {
    single: ['python3 train.py', 'A shell script. It runs in a sandbox without network, in a folder with your files.'],
    each: ['gzip -c {file} > {stem}.gz', '{file}, {name} and {stem} stand for the file of each shard.'],
    csv: ['python3 train.py --rate {rate}', '{column} stands for the value of that column in each row.'],
    jsonl: ['python3 score.py {id}', 'The line is the standard input, and {field} stands for one of its fields.'],
    array: ['./simulate --seed {index}', '{index} stands for the index of each shard.'],
  };
  const optionsOf = (pattern: RegExp): { value: string; text: string }[] => {
    const found = paths.filter((path) => pattern.test(path)).slice(0, 200);
    return found.length === 0 ? [{ value: '', text: 'Add such a file above' }] : found.map((path) => ({ value: path, text: path }));
  };
  const csvFiles = $derived(optionsOf(/\.([ct]sv|txt)$/i));
  const jsonlFiles = $derived(optionsOf(/\.(jsonl|ndjson)$/i));
  $effect(() => {
    if (!csvFiles.some(({ value }) => value === form.csv)) form.csv = csvFiles[0]?.value ?? '';
    if (!jsonlFiles.some(({ value }) => value === form.jsonl)) form.jsonl = jsonlFiles[0]?.value ?? '';
  });
</script>

<div class="row">
  <SelectField label="Run" options={SOURCES} bind:value={form.source} />
  {#if form.source === 'each'}
    <TextField label="Files that match" name="--each" required placeholder="clips/*.mov" bind:value={form.each} />
  {:else if form.source === 'csv'}
    <SelectField label="CSV file" name="--csv" options={csvFiles} bind:value={form.csv} />
  {:else if form.source === 'jsonl'}
    <SelectField label="JSONL file" name="--jsonl" options={jsonlFiles} bind:value={form.jsonl} />
  {:else if form.source === 'array'}
    <TextField label="Indexes" name="--array" required placeholder="0-9,15" bind:value={form.array} />
  {/if}
</div>
<div class="code">
  <TextField label="Command" name="the command" required rows={3} placeholder={EXAMPLES[form.source][0]} hint={EXAMPLES[form.source][1]} bind:value={form.script} />
</div>
<div class="row code">
  <TextField label="Output files" name="--output" rows={2} placeholder="*.gz" hint="One pattern per line. Without one, the result is the standard output." bind:value={form.output} />
  <TextField label="Variables" name="--env" rows={2} placeholder="NAME=value" hint="One environment variable per line." bind:value={form.env} />
</div>
<div class="row narrow">
  <TextField label="conda packages" name="--conda" placeholder="python=3.12, numpy" bind:value={form.conda} />
  <TextField label="pip packages" name="--pip" placeholder="requests" bind:value={form.pip} />
  <TextField label="npm packages" name="--npm" placeholder="sharp" bind:value={form.npm} />
  <TextField label="Container image" name="--image" placeholder="debian:12" bind:value={form.image} />
  <TextField label="Name" name="--name" placeholder={defaultName(form.script)} bind:value={form.name} />
  <TextField label="Cores per shard" name="--cpus" placeholder="1" bind:value={form.cpus} />
  <TextField label="Memory per shard" name="--memory" placeholder="2G" bind:value={form.memory} />
  <TextField label="GPUs per shard" name="--gpus" placeholder="0" bind:value={form.gpus} />
  <TextField label="Time limit" name="--time" placeholder="1d" bind:value={form.time} />
  <TextField label="Retries" name="--retries" placeholder="0" bind:value={form.retries} />
  <TextField label="Quorum" name="--quorum" placeholder="1" bind:value={form.quorum} />
  <TextField label="Shards at once" name="--max-parallel" placeholder="no limit" bind:value={form.maxParallel} />
  <TextField label="Device pools" name="--pool" placeholder="any" bind:value={form.pool} />
</div>

<style>
  .row {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 320px), 1fr));
    gap: var(--sp-3);
  }
  .narrow {
    grid-template-columns: repeat(auto-fill, minmax(max(140px, 22%), 1fr));
  }
  .code :global(div > textarea[rows]) {
    font: var(--fs-2) / 1.5 var(--font-mono);
  }
</style>
