import tseslint from 'typescript-eslint'
import { rules as importRules } from './.ci/import-rules.js'

/** The folders of `src`, and the other folders that each may import. */
// prettier-ignore
const MAY_IMPORT = {
  cli:        ['server', 'proxy', 'admin', 'lease', 'kubernetes', 'fence', 'routing', 'store',
               'telemetry', 'http', 'config', 'base', 'client'],
  server:     ['proxy', 'admin', 'lease', 'fence', 'routing', 'store',
               'telemetry', 'http', 'config', 'base'],
  proxy:      ['fence', 'routing', 'telemetry', 'http', 'config', 'base'],
  admin:      ['lease', 'fence', 'routing', 'store', 'telemetry', 'http', 'config', 'base'],
  lease:      ['fence', 'routing', 'store', 'telemetry', 'http', 'base'],
  kubernetes: ['http', 'config', 'base'],
  fence:      ['store', 'base'],
  routing:    ['http', 'config', 'base'],
  store:      ['config', 'base'],
  telemetry:  ['http', 'base'],
  http:       ['base'],
  config:     ['base'],
  base:       ['client'],
  client:     [],
}

const LITERAL = ':matches(ArrayExpression, ObjectExpression)'
const SPREAD_LITERAL = {
  selector: `SpreadElement > ${LITERAL}, SpreadElement > TSAsExpression > ${LITERAL}`,
  message: 'Do not spread a literal. Write its items in place, or give it a name',
}

const BARE_DATABASE = {
  selector:
    ":not(CallExpression[callee.name='retain']) > NewExpression[callee.name=/^(Database|Sqlite)$/]",
  message: 'Pass it to retain(), or some versions of Node abort when they free it',
}

export default tseslint.config(
  { ignores: ['dist', 'build', 'node_modules', 'src/store/etcd/etcd_pb.ts'] },
  { rules: { 'no-restricted-syntax': ['error', SPREAD_LITERAL] } },
  {
    files: ['src/**/*.{ts,tsx}', 'test/**/*.ts', 'deploy/**/*.ts'],
    extends: [tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { project: './test/tsconfig.json' } },
    rules: {
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true },
      ],
      '@typescript-eslint/no-confusing-void-expression': ['error', { ignoreArrowShorthand: true }],
      '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
      'no-console': 'error',
    },
  },
  {
    files: ['src/**/*.{ts,tsx}'],
    plugins: { imports: { rules: importRules } },
    rules: {
      'imports/direction': ['error', MAY_IMPORT],
      'imports/no-cycle': 'error',
      'no-restricted-syntax': ['error', SPREAD_LITERAL, BARE_DATABASE],
    },
  },
  {
    files: ['**/*.{js,mjs,cjs}'],
    extends: [tseslint.configs.strict],
    languageOptions: {
      globals: Object.fromEntries(
        Object.getOwnPropertyNames(globalThis).map((name) => [name, 'readonly']),
      ),
    },
    // The compiler does not check these files.
    rules: {
      'no-undef': 'error',
      'no-unreachable': 'error',
      'no-const-assign': 'error',
      'no-dupe-keys': 'error',
      'prefer-const': 'error',
      eqeqeq: 'error',
    },
  },
  {
    files: ['**/*.cjs'],
    languageOptions: { sourceType: 'commonjs', globals: { __dirname: 'readonly' } },
    rules: { '@typescript-eslint/no-require-imports': 'off' },
  },
  {
    // The page runs in browsers.
    files: ['src/admin/ui/**/*.{ts,tsx}'],
    languageOptions: { parserOptions: { project: './src/admin/ui/tsconfig.json' } },
  },
  {
    // node:test's describe/test return promises that the runner itself awaits.
    files: ['test/**/*.ts'],
    rules: {
      // Tests watch values that callbacks change, and take methods off objects to replace them.
      '@typescript-eslint/no-unnecessary-condition': 'off',
      '@typescript-eslint/unbound-method': 'off',
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/no-invalid-void-type': 'off',
      '@typescript-eslint/no-floating-promises': [
        'error',
        {
          allowForKnownSafeCalls: [
            { from: 'package', package: 'node:test', name: ['test', 'describe', 'it', 'suite'] },
          ],
        },
      ],
    },
  },
)
