<script lang="ts">
  import { onMount } from 'svelte';

  import type { SignInMethods } from '#contract/api/access.ts';
  import { CLI_CODE_MINUTES } from '#contract/api/cli-sign-in.ts';

  import type { CliStep } from '../../app/sign-in.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import SignInFrame from './SignInFrame.svelte';

  /** The browser's part of `corpgrid login --sso`: the user signs in at the provider, and gets the code for the terminal. */
  interface Props {
    step: CliStep;
    methods: () => Promise<SignInMethods>;
    onconfirm: (request: string) => Promise<void>;
  }
  const { step, methods, onconfirm }: Props = $props();
  const action = new Action();
  let provider = $state('the identity provider');
  let user = $state.raw<Awaited<CliStep['approval']>>();

  onMount(() => {
    void methods().then(({ oidc }) => (provider = oidc?.provider ?? provider));
    if (step.approval) void action.run(async () => (user = await step.approval));
  });
</script>

<SignInFrame title="Sign in on the command line">
  {#if step.request === null}
    <Notice tone="bad" role="alert"><p>This link is incomplete.</p><p>Copy all of it from your terminal.</p></Notice>
  {:else if user}
    <p role="status"><b>You are signed in as {user.name}</b> ({user.role}, tenant {user.tenant}). Enter this code in your terminal within {CLI_CODE_MINUTES} minutes:</p>
    <p class="code">{user.code}</p>
    <Notice tone="warn"><p>Do not give this code to anyone. Whoever made the link can get a key in your name with it.</p></Notice>
  {:else}
    {const request = $derived(step.request)}
    <p>Continue only if you have just run <code>corpgrid login --sso</code> yourself. You then get a code for your terminal.</p>
    <Button look="solid" busy={action.busy} onclick={() => action.run(() => onconfirm(request))}>Continue with {provider}</Button>
    {#if action.problem}<Problem problem={action.problem} title="The command line is not signed in." />{/if}
  {/if}
</SignInFrame>

<style>
  .code {
    padding: var(--sp-3);
    background: var(--sunken);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
    font: 24px var(--font-mono);
    letter-spacing: 0.08em;
    text-align: center;
    user-select: all;
  }
</style>
