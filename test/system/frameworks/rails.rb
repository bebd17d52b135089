# Rails' own routing, and its own cast of an id to an integer key, as in Job.find(params[:id]). Without
# a database: what is not asked here is whether there is such a job. A line in, a line out.
require 'json'
require 'action_controller'
require 'active_model'

class JobsController < ActionController::Metal
  KEY = ActiveModel::Type::Integer.new(limit: 8)

  def update
    id = KEY.serialize(request.path_parameters[:id])
    self.response_body = id.to_json
  rescue ActiveModel::RangeError
    self.response_body = 'null'
  end
  alias state update
end

routes = ActionDispatch::Routing::RouteSet.new
routes.draw { resources(:jobs, only: :update) { put :state, on: :member } }

$stdout.sync = true
$stdin.each_line do |line|
  path, query = JSON.parse(line).encode('ISO-8859-1').b.split('?', 2)
  # As Puma hands a request over: the path is not decoded.
  env = {
    'REQUEST_METHOD' => 'PUT', 'SCRIPT_NAME' => '', 'PATH_INFO' => path, 'QUERY_STRING' => query || '',
    'SERVER_NAME' => 'api', 'SERVER_PORT' => '80', 'HTTP_HOST' => 'api',
    'rack.url_scheme' => 'http', 'rack.input' => StringIO.new
  }
  begin
    status, _, body = routes.call(env)
    response = +''
    body.each { |text| response << text } if status == 200
  rescue StandardError
    response = ''
  end
  puts(response.empty? ? 'null' : response)
end
