# Connects a program that holds a lease to Supervisor, through a proxy with supervisor.yaml.
# A stale call raises ProtocolError with errcode 409.
from xmlrpc.client import ServerProxy

def connect(scope, token):
    headers = [("Fencing-Token-Scope", scope), ("Fencing-Token", token)]
    return ServerProxy("http://127.0.0.1:8080/RPC2", headers=headers)
