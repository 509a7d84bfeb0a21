<script lang="ts">
  import { onMount } from 'svelte';

  import type { SignInMethods } from '#contract/api/access.ts';
  import { confirmationCode } from '#contract/api/cli-sign-in.ts';

  import type { CliStep } from '../../app/sign-in.ts';
  import { createAction } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import SignInFrame from './SignInFrame.svelte';

  /** The browser's part of `corpgrid login --sso`: the user confirms the terminal's code, and signs in at the provider. */
  interface Props {
    step: CliStep;
    methods: () => Promise<SignInMethods>;
    onconfirm: (request: string) => Promise<void>;
  }
  const { step, methods, onconfirm }: Props = $props();
  const action = createAction();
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
    <Notice tone="good" role="status">
      <p><b>You are signed in as {user.name}</b> ({user.role}, tenant {user.tenant}).</p>
      <p>You can close this tab and return to your terminal.</p>
    </Notice>
  {:else}
    {@const request = step.request}
    <p>Check that your terminal shows this code:</p>
    <p class="code">{confirmationCode(request)}</p>
    <Notice tone="warn"><p>Continue only if you have just run <code>corpgrid login --sso</code> yourself. Whoever ran it gets a key in your name.</p></Notice>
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
  }
</style>
